"""Weight files as timm writes them, as model.backbone.checkpoint."""

import pytest
import timm
import torch
from safetensors.torch import save_file

from losh.core.params import BackboneParams
from losh.errors import UserError
from losh.networks.backbones.weights import build_backbone


def loaded(name, weights, folder):
    save_file(weights, folder / "model.safetensors")
    params = BackboneParams(name=f"timm/{name}", checkpoint=str(folder / "model.safetensors"))
    return build_backbone(params).net.eval()


@pytest.mark.parametrize("classes", [1000, 7, 0])
@pytest.mark.parametrize("name", ["test_resnet", "test_convnext", "test_efficientnet", "test_vit"])
def test_a_whole_models_file_gives_that_models_features(tmp_path, name, classes):
    whole, frames = timm.create_model(name, num_classes=classes), torch.randn(2, 3, 64, 64)
    whole(frames)  # moves the statistics of batch norm
    net = loaded(name, whole.state_dict(), tmp_path)
    levels = list(net.feature_info.out_indices)
    wanted = whole.eval().forward_intermediates(frames, indices=levels, intermediates_only=True)
    torch.testing.assert_close(net(frames), wanted, atol=1e-4, rtol=1e-4)


def test_a_file_of_the_cut_network_loads(tmp_path):
    cut = build_backbone(BackboneParams(name="timm/test_resnet", checkpoint=None)).net.state_dict()
    torch.testing.assert_close(loaded("test_resnet", cut, tmp_path).state_dict(), cut)


def test_a_missing_weight_is_named_in_one_line(tmp_path):
    weights = timm.create_model("test_efficientnet").state_dict()
    del weights["conv_stem.weight"]
    with pytest.raises(UserError, match=r"^.*does not fit.*conv_stem\.weight.*$"):
        loaded("test_efficientnet", weights, tmp_path)
