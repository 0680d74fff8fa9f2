"""Pretrained weights: torchvision's, the original Video-Swin's files, and what is refused."""

from collections.abc import Iterator
from pathlib import Path
from urllib.error import URLError

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from safetensors.torch import save_file
from torch import Tensor, nn
from torchvision.models import resnet50
from torchvision.models._api import WeightsEnum
from torchvision.models.video import swin3d_t
from torchvision.models.video.swin_transformer import SwinTransformer3d

from losh.core.params import BackboneParams
from losh.errors import UserError
from losh.networks.backbones.backbone import ResNet
from losh.networks.backbones.video_swin import VideoSwin
from losh.networks.backbones.weights import build_backbone, load_published, read_weights

WINDOW = [4, 3, 3]


def shake(model: nn.Module) -> nn.Module:
    """Random values everywhere, so that no two parameters can be taken for one another."""
    for parameter in model.parameters():
        parameter.data.add_((0.2 if parameter.ndim == 1 else 0.05) * torch.randn_like(parameter))
    return model.eval()


@pytest.fixture(scope="module")
def theirs() -> SwinTransformer3d:
    """torchvision's swin3d in small, with random weights."""
    torch.manual_seed(0)
    sizes = [2, 4, 4], 24, [2, 2, 3, 2], [1, 2, 4, 8], WINDOW
    return shake(SwinTransformer3d(*sizes, num_classes=5))


def ours() -> VideoSwin:
    sizes = {"embed_dim": 24, "depths": [2, 2, 3], "num_heads": [1, 2, 4], "window_size": WINDOW}
    return VideoSwin(BackboneParams(name="video_swin", checkpoint=None, **sizes)).eval()


def original_layout(model: SwinTransformer3d) -> dict[str, Tensor]:
    """torchvision's weights under the names of the original repository's files."""
    renamed = {}
    for key, value in model.state_dict().items():
        part, number, *rest = key.split(".")
        if part == "features":
            stage, merging = divmod(int(number), 2)
            tail = ".".join(rest).replace("mlp.0", "mlp.fc1").replace("mlp.3", "mlp.fc2")
            key = f"layers.{stage}.{'downsample' if merging else 'blocks'}.{tail}"
        renamed[f"cls_head.fc_cls.{number}" if part == "head" else f"backbone.{key}"] = value
    return renamed


def stage_outputs(model: SwinTransformer3d, frames: Tensor) -> list[Tensor]:
    """Outputs of torchvision's first three stages for clips of ours [B, T, 3, H, W].

    Its patches are two frames long: each frame is given twice, which is what our summed kernel sees
    in one.
    """
    outputs: list[Tensor] = []
    hooks = [
        model.features[i].register_forward_hook(lambda _, __, out: outputs.append(out))
        for i in (0, 2, 4)
    ]
    with torch.no_grad():
        # [B, T, 3, H, W] -> [B, 3, 2 T, H, W]
        model(frames.repeat_interleave(2, 1).transpose(1, 2))
    for hook in hooks:
        hook.remove()
    return [x.permute(0, 1, 4, 2, 3) for x in outputs]


def test_torchvision_weights_give_torchvisions_features(theirs: SwinTransformer3d) -> None:
    """Time padded, sizes odd; test_video_swin.py has windows of every kind."""
    torch.manual_seed(1)
    model, frames = ours(), torch.randn(2, 5, 3, 50, 61)
    load_published(model, theirs.state_dict())
    with torch.no_grad():
        for level, expected in zip(model(frames), stage_outputs(theirs, frames), strict=True):
            assert torch.allclose(level, expected, atol=2e-5 * float(expected.abs().max()))


@pytest.mark.parametrize("form", ["wrapped", "bare", "safetensors"])
def test_original_files_give_the_same_network(
    theirs: SwinTransformer3d, tmp_path: Path, form: str
) -> None:
    weights, path = original_layout(theirs), tmp_path / f"swin.{form}"
    if form == "safetensors":
        save_file({key: value.contiguous() for key, value in weights.items()}, path)
    else:
        torch.save({"state_dict": weights, "meta": {}} if form == "wrapped" else weights, path)
    by_file, by_torchvision = ours(), ours()
    load_published(by_file, read_weights(path))
    load_published(by_torchvision, theirs.state_dict())
    for name, value in by_torchvision.state_dict().items():
        assert torch.equal(by_file.state_dict()[name], value), name


def test_weights_that_do_not_fit_are_all_named(theirs: SwinTransformer3d) -> None:
    model, weights = ours(), original_layout(theirs)
    before = model.patch_embed.proj.weight.clone()
    del weights["backbone.layers.1.blocks.0.attn.qkv.bias"]
    weights["backbone.layers.0.blocks.9.norm1.weight"] = torch.ones(24)
    weights["backbone.layers.0.blocks.0.mlp.fc1.bias"] = torch.ones(7)
    faults = "blocks.0.attn.qkv.bias", "blocks.9.norm1.weight", "fc1.bias is [7], not [96]"
    with one_line_error(*faults):
        load_published(model, weights)
    assert torch.equal(model.patch_embed.proj.weight, before)


@pytest.mark.parametrize("content", ["list", "no tensors", "missing", "folder", "safetensors"])
def test_files_that_are_not_weights_are_refused(tmp_path: Path, content: str) -> None:
    """tests/test_torch_files.py has what is no file of PyTorch, or would run code."""
    path = tmp_path / ("weights.safetensors" if content == "safetensors" else "weights.pth")
    if content == "folder":
        path.mkdir()
    elif content == "safetensors":
        path.write_bytes(b"12345678rest")
    elif content != "missing":
        torch.save([1] if content == "list" else {"a": 1}, path)
    with pytest.raises(UserError, match=path.name):
        build_backbone(BackboneParams(name="video_swin_t", checkpoint=str(path)))


def resnet_levels(model: nn.Module, frames: Tensor) -> Iterator[Tensor]:
    x = model.maxpool(model.relu(model.bn1(model.conv1(frames))))
    for layer in (model.layer1, model.layer2, model.layer3, model.layer4):
        x = layer(x)
        yield x


def test_resnet_weights_give_torchvisions_features() -> None:
    """Frozen norms are torchvision's batch norms in eval mode, running statistics included."""
    torch.manual_seed(0)
    theirs, model = resnet50(), ResNet("resnet50", 4).train()
    for module in theirs.modules():
        if isinstance(module, nn.BatchNorm2d):
            module.running_mean.normal_(0, 0.2)
            module.running_var.uniform_(0.5, 2)
            module.weight.data.uniform_(0.2, 0.6)
            module.bias.data.normal_(0, 0.2)
    load_published(model, theirs.state_dict())
    frames = torch.randn(2, 3, 48, 64)
    with torch.no_grad():
        levels = resnet_levels(theirs.eval(), frames)
        for level, expected in zip(model(frames[None]), levels, strict=True):
            assert torch.allclose(level[0], expected, atol=1e-5 * float(expected.abs().max()))


def test_checkpoint_torchvision_asks_torchvision(monkeypatch: pytest.MonkeyPatch) -> None:
    torch.manual_seed(0)
    theirs, requests = swin3d_t(), []
    fetch = lambda self, **_: requests.append(self.name) or theirs.state_dict()  # noqa: E731
    monkeypatch.setattr(WeightsEnum, "get_state_dict", fetch)
    model = build_backbone(BackboneParams(name="video_swin_t", checkpoint="torchvision"))
    assert requests == ["KINETICS400_V1"]
    last, expected = model.layers[2].blocks[5].mlp.fc2, theirs.features[4][5].mlp[3]
    assert torch.equal(last.weight, expected.weight)


def test_no_network_is_one_clear_error(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise URLError("no route")

    monkeypatch.setattr(WeightsEnum, "get_state_dict", fail)
    with pytest.raises(UserError, match=r"resnet50.*no route.*https://"):
        build_backbone(BackboneParams(name="resnet50", checkpoint="torchvision"))
    with pytest.raises(UserError, match="video_swin_t"):
        build_backbone(BackboneParams(name="video_swin", checkpoint="torchvision"))
