"""Video-Swin: windows against torchvision's, motion branch, drop path.

Its features are compared with torchvision's in `test_backbone_weights.py`, and with the published
code's in `tests/bases/test_parity.py`.
"""

import pytest
import torch
from torch import nn
from torchvision.models.video.swin_transformer import ShiftedWindowAttention3d

from losh.core.params import BackboneParams
from losh.errors import UserError
from losh.networks.backbones.backbone import MotionBranch
from losh.networks.backbones.video_swin import VideoSwin, WindowAttention
from losh.networks.backbones.weights import load_published


def small(**changes: object) -> VideoSwin:
    """A network with random biases and norms, so that attention is far from uniform."""
    torch.manual_seed(0)
    sizes = {"embed_dim": 8, "depths": [2, 2], "num_heads": [1, 2], "window_size": [2, 3, 3]}
    sizes |= {"name": "video_swin", "checkpoint": None, "drop_path": 0.0}
    model = VideoSwin(BackboneParams(**{**sizes, **changes}))
    for name, parameter in model.named_parameters():
        if parameter.ndim == 1 or name.endswith("table"):
            parameter.data.add_(0.3 * torch.randn_like(parameter))
        else:
            parameter.data.mul_(8)
    return model.eval()


def theirs(attention: WindowAttention) -> ShiftedWindowAttention3d:
    """torchvision's window attention, padding and all, with the same weights."""
    channels = attention.proj.in_features
    sizes = list(attention.window), list(attention.shift), attention.num_heads
    module = ShiftedWindowAttention3d(channels, *sizes).to(attention.proj.weight.dtype)
    module.load_state_dict(attention.state_dict(), strict=False)
    return module


# Size, window, shift: whole windows; time clamped; height and width clamped; padding that begins
# before the last window; everything clamped; one token; many windows, shifted and not.
CASES = [
    ((4, 6, 8), (2, 3, 4), (1, 1, 2)),
    ((4, 5, 7), (2, 3, 4), (0, 0, 0)),
    ((2, 9, 6), (2, 3, 3), (0, 1, 1)),
    ((8, 2, 2), (4, 3, 3), (2, 1, 1)),
    ((5, 7, 9), (4, 3, 4), (2, 1, 2)),
    ((3, 2, 5), (4, 3, 6), (2, 1, 3)),
    ((1, 1, 1), (2, 3, 3), (1, 1, 1)),
    ((9, 13, 18), (2, 3, 4), (1, 1, 2)),
    ((2, 17, 15), (4, 4, 3), (0, 0, 0)),
]


@pytest.mark.parametrize(("size", "window", "shift"), CASES)
def test_window_attention_is_torchvisions(size: tuple, window: tuple, shift: tuple) -> None:
    """Value and every gradient of two clips, in float64."""
    torch.manual_seed(0)
    ours = WindowAttention(8, 2, window, shift).double()
    for parameter in ours.parameters():
        parameter.data.normal_(std=0.5)
    published = theirs(ours)
    x = torch.randn(2, *size, 8, dtype=torch.double, requires_grad=True)
    out, expected = ours(x), published(x)
    torch.testing.assert_close(out, expected, atol=1e-12, rtol=0)
    weight, names = torch.randn_like(out), [name for name, _ in ours.named_parameters()]
    each = [
        torch.autograd.grad((y * weight).sum(), [x, *map(module.get_parameter, names)])
        for module, y in ((ours, out), (published, expected))
    ]
    for a, b in zip(*each, strict=True):
        torch.testing.assert_close(a, b, atol=1e-10, rtol=0)


@pytest.mark.parametrize("far", [-300.0, 300.0])
def test_biases_beyond_the_range_of_exponentials_stay_finite(far: float) -> None:
    """Float32 ends at exp(88)."""
    torch.manual_seed(0)
    ours = WindowAttention(8, 2, (2, 3, 3), (1, 1, 1))
    ours.relative_position_bias_table.data.normal_()[:, 0] += far
    ours.relative_position_bias_table.data[3, 1] += far / 5
    x = torch.randn(1, 3, 4, 5, 8, requires_grad=True)
    out, expected = ours(x), theirs(ours)(x)
    assert torch.allclose(out, expected, atol=1e-5)
    a, b = (torch.autograd.grad(y.square().sum(), x)[0] for y in (out, expected))
    assert torch.allclose(a, b, atol=1e-4)


def test_a_forward_pass_in_inference_mode_leaves_nothing_that_training_cannot_use() -> None:
    # Sizes that no other test has cached.
    model, frames = small(window_size=[3, 2, 2]), torch.randn(1, 5, 3, 20, 36)
    with torch.inference_mode():
        model(frames)
    model(frames)[-1].sum().backward()
    assert model.patch_embed.proj.weight.grad.any()


def test_drop_path_drops_a_clips_branch_in_training_alone() -> None:
    model, frames = small(drop_path=0.9), torch.randn(16, 1, 3, 12, 12)
    block, x = model.layers[-1].blocks[-1], torch.randn(16, 1, 2, 2, 16)
    with torch.no_grad():
        assert all(torch.equal(a, b) for a, b in zip(model(frames), model(frames), strict=True))
        dropped = (block.train()(x) == x).flatten(1).all(1)
    assert 0.5 < dropped.float().mean() < 1
    assert torch.equal(small(drop_path=1.0).layers[-1].blocks[-1].train()(x), x)


def test_an_untrained_motion_branch_changes_not_a_bit_and_its_weights_are_loaded() -> None:
    torch.manual_seed(0)
    on, off = small(motion_channels=4), small()
    nn.init.zeros_(on.motion.out.weight), nn.init.zeros_(on.motion.out.bias)
    load_published(on, off.state_dict())  # weights without a motion branch leave it as it is
    frames = torch.randn(2, 5, 3, 21, 34)
    with torch.no_grad():
        for a, b in zip(on(frames), off(frames), strict=True):
            assert torch.equal(a, b)
    on.freeze_stages(1)
    assert on.motion.out.weight.requires_grad, "it would add nothing for ever"
    nn.init.normal_(on.motion.out.weight)
    load_published(fresh := small(motion_channels=4), on.state_dict())
    assert torch.equal(fresh.motion.out.weight, on.motion.out.weight)
    with pytest.raises(UserError, match=r"motion\.convs\.0\.bias"):
        load_published(off, on.state_dict())


@torch.no_grad()
def test_the_motion_branch_sees_five_frames_to_either_side() -> None:
    branch, x = MotionBranch(4, 6), torch.randn(1, 8, 5, 7, 4)
    nn.init.normal_(branch.out.weight)
    changed = x.clone()
    changed[:, 0] += 1
    difference = (branch(changed) - branch(x)).abs().amax((0, 2, 3, 4))
    assert (difference > 0).tolist() == [True] * 6 + [False] * 2
