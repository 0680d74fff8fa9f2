"""Every backbone by its name in params.yaml: interface, sizes, frozen stages."""

import pytest
import timm
import torch

from losh.core.params import BackboneParams
from losh.errors import UserError
from losh.networks.backbones.backbone import Backbone, TimmBackbone
from losh.networks.backbones.weights import build_backbone
from losh.networks.losh.structures import IMAGENET

SIZES = {  # name, stages: channels, millions of parameters
    ("video_swin_s", 3): ([96, 192, 384], 34.0),
    ("video_swin_b", 3): ([128, 256, 512], 60.2),
    ("resnet101", 3): ([256, 512, 1024], 27.5),
    ("video_swin_t", 4): ([96, 192, 384, 768], 27.8),
    ("resnet50", 4): ([256, 512, 1024, 2048], 23.5),
}


@pytest.mark.integration
@pytest.mark.parametrize(("name", "stages"), SIZES)
def test_full_size_step(name: str, stages: int) -> None:
    """Forward and backward with every parameter reached, at a small input."""
    torch.manual_seed(0)
    params = BackboneParams(name=name, checkpoint=None, drop_path=0.0)
    model = build_backbone(params, stages).train()
    channels, millions = SIZES[name, stages]
    assert model.channels == channels
    assert sum(p.numel() for p in model.parameters()) / 1e6 == pytest.approx(millions, abs=0.1)
    levels = model(torch.randn(1, 2, 3, 32, 48))
    assert [level.shape[2:] for level in levels] == [
        (c, -(-32 // s), -(-48 // s)) for c, s in zip(channels, model.strides, strict=True)
    ]
    # Frozen norms on random weights could let it explode.
    assert all(0.01 < level.std() < 100 for level in levels)
    sum(level.square().mean() for level in levels).backward()
    for parameter_name, parameter in model.named_parameters():
        assert torch.isfinite(parameter.grad).all() and parameter.grad.any(), parameter_name


@pytest.mark.parametrize(("stages", "blocks"), [(3, 10), (4, 12)])
def test_stochastic_depth_is_spread_over_the_published_blocks(stages: int, blocks: int) -> None:
    """Block i of the 12 of Video-Swin-T drops with 0.2 * i / 11, however many stages are used."""
    params = BackboneParams(name="video_swin_t", checkpoint=None, drop_path=0.2)
    model = build_backbone(params, stages)
    drops = [block.drop_path for layer in model.layers for block in layer.blocks]
    assert drops == pytest.approx([0.2 * i / 11 for i in range(blocks)])


def test_own_sizes_reach_the_network_but_not_a_preset() -> None:
    sizes = {"embed_dim": 8, "depths": [1, 2], "num_heads": [2, 4], "window_size": [2, 3, 4]}
    own, preset = (
        build_backbone(BackboneParams(name=name, checkpoint=None, drop_path=0.2, **sizes))
        for name in ("video_swin", "video_swin_t")
    )
    assert [len(layer.blocks) for layer in own.layers] == [1, 2]
    last = own.layers[1].blocks[1]
    assert (last.attn.num_heads, last.attn.window, last.attn.shift) == (4, (2, 3, 4), (1, 1, 2))
    assert last.drop_path == pytest.approx(0.2)
    assert preset.channels == [96, 192, 384] and preset.layers[0].blocks[0].attn.window == (8, 7, 7)


@pytest.mark.parametrize("name", ["resnet50", "timm/resnet10t"])
def test_batch_norms_are_frozen_and_frames_are_independent(name: str) -> None:
    model = made(name).train()
    assert not any(isinstance(module, torch.nn.BatchNorm2d) for module in model.modules())
    frames = torch.randn(2, 2, 3, 33, 40)
    with torch.no_grad():
        together, alone = model(frames), model(frames[1:, 1:])
    for a, b, stride in zip(together, alone, model.strides, strict=True):
        assert a.shape[-2:] == (-(-33 // stride), -(-40 // stride))
        assert torch.allclose(a[1:, 1:], b, atol=1e-5)


def made(name: str) -> Backbone:
    torch.manual_seed(0)
    sizes = {"embed_dim": 8, "depths": [1, 1, 1], "num_heads": [1, 2, 2], "window_size": [2, 3, 3]}
    sizes |= {"motion_channels": 4} if name == "video_swin" else {}
    return build_backbone(BackboneParams(name=name, checkpoint=None, **sizes))


kinds = pytest.mark.parametrize(
    "name", ["video_swin", "resnet50", "timm/resnet10t", "timm/test_convnext"]
)


@kinds
def test_checkpointed_blocks_give_the_same_gradients(name: str) -> None:
    model, frames, gradients = made(name).train(), torch.randn(2, 2, 3, 32, 32), []
    for checkpointed in (False, True):
        if checkpointed:
            model.checkpoint_blocks()
        model.zero_grad()
        torch.manual_seed(1)  # of the drop path
        model(frames)[-1].square().sum().backward()
        gradients.append([p.grad for p in model.parameters() if p.grad is not None])
    for plain, recomputed in zip(*gradients, strict=True):
        torch.testing.assert_close(plain, recomputed)


@kinds
def test_no_gradient_is_computed_in_frozen_stages(name: str) -> None:
    model = made(name)
    if name == "video_swin":
        torch.nn.init.ones_(model.motion.out.weight)  # else it is trained
    stages = [{id(p) for m in stage for p in m.parameters()} for stage in model.stage_modules()]
    assert len(stages) == len(model.channels) == 3
    assert sorted(p for stage in stages for p in stage) == sorted(map(id, model.parameters()))
    model.freeze_stages(1)
    levels = model(torch.randn(1, 2, 3, 32, 32))
    assert [level.requires_grad for level in levels] == [False, True, True]
    sum(level.square().mean() for level in levels[1:]).backward()
    with_gradient = {id(p) for p in model.parameters() if p.grad is not None}
    assert with_gradient == stages[1] | stages[2]
    with pytest.raises(UserError, match=r"train\.backbone_frozen_stages"):
        model.freeze_stages(4)


def test_levels_are_timms() -> None:
    model = made("timm/test_convnext").eval()
    theirs = timm.create_model("test_convnext", features_only=True).eval()
    theirs.load_state_dict(model.net.state_dict(), strict=False)
    frames = torch.rand(2, 3, 3, 64, 96)
    mean, std = (torch.tensor(x).view(3, 1, 1) for x in (IMAGENET.mean, IMAGENET.std))
    with torch.no_grad():  # its weights take frames of mean 0.5 and deviation 0.5
        levels, expected = model((frames - mean) / std), theirs(2 * frames.flatten(0, 1) - 1)
    assert model.strides == [4, 8, 16] and len(levels) == 3
    for level, wanted, channels in zip(levels, expected, model.channels, strict=False):
        assert level.shape[:3] == (2, 3, channels)
        assert torch.allclose(level.flatten(0, 1), wanted, atol=1e-6)
    assert made("timm/test_vit").strides == [16, 16, 16]


def test_timm_models_that_do_not_fit_are_refused() -> None:
    with pytest.raises(UserError, match=r"vit_tiny.*dinov2"):  # frames of 224 px alone
        made("timm/vit_tiny_patch16_224")
    whole = made("timm/test_vit")  # its blocks do not end at the levels
    with pytest.raises(UserError, match=r"train\.backbone_frozen_stages"):
        whole.freeze_stages(1)
    whole.freeze_stages(3)
    assert not any(p.requires_grad for p in whole.parameters())


def test_an_unknown_name_is_refused_with_the_nearest_ones() -> None:
    with pytest.raises(UserError, match="convnext_tiny"):
        made("timm/convnext_tinny")
    with pytest.raises(UserError, match=r"model\.backbone"):
        build_backbone(BackboneParams(name="timm/test_convnext", checkpoint="torchvision"))


@pytest.mark.parametrize("name", ["resnet18", "efficientnet_b0", "mobilenetv3_small_100"])
def test_a_random_backbone_learns_in_every_block_after_a_frozen_stage(name: str) -> None:
    model = made(f"timm/{name}")
    model.freeze_stages(1)
    levels = model(torch.nn.functional.interpolate(torch.randn(2, 3, 8, 8), (64, 64))[None])
    assert all(0.01 < level.std() < 10 for level in levels)
    levels[-1].square().mean().backward()
    first, *others = ([p for m in stage for p in m.parameters()] for stage in model.stage_modules())
    assert all(p.grad is None for p in first)
    assert all(p.grad.any() for stage in others for p in stage)


def test_only_the_frames_of_a_timm_backbone_are_not_channels_last():
    """In that layout, the gradient of RepVGG's first 1 x 1 convolution corrupts the heap."""
    backbone, layouts = TimmBackbone("repvgg_a0", 1), []
    for module in backbone.stage_modules()[0]:
        module.register_forward_pre_hook(lambda _, x: layouts.append(x[0].is_contiguous()))
    backbone(torch.randn(1, 2, 3, 32, 32))
    assert layouts == [True, False]
