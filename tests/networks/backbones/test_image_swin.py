"""ImageNet's Swin is named as the cause, and not by the shapes that follow from it."""

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import tiny_params

from losh.networks.backbones.weights import build_backbone


@pytest.mark.parametrize("name", ["patch_embed.proj.weight", "backbone.patch_embed.proj.weight"])
def test_an_image_swin_is_refused_as_such(name, tmp_path):
    torch.save({"model": {name: torch.zeros(96, 3, 4, 4)}}, path := tmp_path / "swin.pth")
    with one_line_error("image Swin", "torchvision"):
        build_backbone(tiny_params(model__backbone__checkpoint=str(path)).model.backbone)
