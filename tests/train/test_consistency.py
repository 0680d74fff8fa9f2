"""Forward-backward visual consistency on features that move by a known flow."""

import math

import pytest
import torch
from fixtures.small_models import consistency_params

from losh.errors import UserError
from losh.networks.losh.structures import ClipFlow, VideoFeats
from losh.nn import not_occluded, pool_flow
from losh.train.consistency import consistency_loss

SIZE = (16, 24)  # cells of the stride-4 level, which are the flow's pixels
STEP = (3, -2)  # what moves (right, down) from the annotated frame to the next, in those


def moving_video(factors: tuple[int, ...] = (1,)) -> VideoFeats:
    """Two frames of smooth features; the second is the first moved by STEP (levels of coarser
    strides by pooling).
    """
    row, column = torch.meshgrid(
        torch.arange(SIZE[0]).float(), torch.arange(SIZE[1]).float(), indexing="ij"
    )

    def frame(right: float, down: float) -> torch.Tensor:
        x, y = column - right, row - down
        waves = torch.sin(x / 3), torch.cos(y / 3), torch.sin((x + y) / 4), torch.cos(x / 5)
        return torch.stack([*waves, torch.ones_like(x)])

    finest = torch.stack([frame(0, 0), frame(*STEP)])[None]  # [1, 2, C, h, w]
    levels = [
        torch.nn.functional.avg_pool2d(finest[0], f)[None] if f > 1 else finest for f in factors
    ]
    pads = [torch.zeros(1, 2, *x.shape[-2:], dtype=torch.bool) for x in levels]
    pad = torch.zeros(1, 2, SIZE[0] * 4, SIZE[1] * 4, dtype=torch.bool)
    return VideoFeats(levels, pads, [4 * f for f in factors], pad)


def moving_flow(right: float = STEP[0], down: float = STEP[1]) -> ClipFlow:
    """The annotated frame 0 has a next neighbour, frame 1, and no previous one (whose fields are
    NaN).
    """
    forward = torch.full((1, 1, 2, 2, *SIZE), math.nan)
    forward[0, 0, 1] = torch.tensor([right, down]).float()[:, None, None]
    return ClipFlow(forward, -forward, torch.tensor([[[-1, 1]]]), torch.tensor([[[False, True]]]))


def loss(video: VideoFeats, flow: ClipFlow, **changes: object) -> torch.Tensor:
    params = consistency_params(**{"levels": [0], "occlusion": True, **changes})
    return consistency_loss(video, torch.tensor([[0]]), flow, params)


@pytest.mark.parametrize("distance", ["cosine", "l1"])
def test_right_flow_costs_nothing_and_a_wrong_one_does(distance: str) -> None:
    video = moving_video()
    assert loss(video, moving_flow(), distance=distance) < 1e-5
    for step in ((-STEP[0], -STEP[1]), (STEP[1], STEP[0]), (0, 0)):
        assert loss(video, moving_flow(*step), distance=distance) > 0.05


def test_flow_is_scaled_to_coarser_levels() -> None:
    """Steps of a fraction of a coarse cell blur a little, but far less than an unscaled
    flow would miss.
    """
    video = moving_video((1, 2, 4))
    for i in (1, 2):
        assert loss(video, moving_flow(), levels=[i]) < 0.02
        assert loss(video, moving_flow(STEP[0] * 2, STEP[1] * 2), levels=[i]) > 0.04


def test_flow_is_averaged_by_area_at_strides_that_are_not_multiples_of_4() -> None:
    """24 px wide: 6 columns of flow, 4 cells of 7 px of which the last has 3 px."""
    flow = torch.arange(6.0).expand(1, 2, 6, 6)
    seen = torch.ones(1, 6, 6, dtype=torch.bool)
    seen[..., 2] = False  # px 8 to 12: 4 of 7 px of the second cell
    pooled, clear = pool_flow(flow, seen, (4, 4), 7 / 4)
    # Cell 0 is column 0 (4 px) and column 1 (3 px), cell 1 columns 1, 2, 3 (1, 4, 2 px), ...
    means = [3 / 7, (1 + 8 + 6) / 7, (2 * 3 + 4 * 4 + 1 * 5) / 7, 5]
    assert pooled[0, 0, 0].tolist() == pytest.approx([4 / 7 * mean for mean in means])
    assert clear[0, 0].tolist() == [True, False, True, True]


def test_forward_backward_check() -> None:
    """A flow there and back is visible; a disagreement of more than the slack is not, nor what
    leaves the frame.
    """
    forward = torch.zeros(1, 2, 1, 6)
    forward[0, 0, 0] = torch.tensor([1.0, 1, 1, 1, 1, 1])
    backward = torch.zeros(1, 2, 1, 6)
    backward[0, 0, 0] = torch.tensor([-1, -1, -1.2, -1.3, -1, -1])
    # gap^2: 0, 0.04, 0.09, 0 and outside; slack: 0.5 / 4^2 + 0.01 * (1 + |wb|^2), about 0.05
    assert not_occluded(forward, backward, 4)[0, 0].tolist() == [
        True,
        True,
        False,
        True,
        True,
        False,
    ]
    # A small step out of the frame agrees well enough with what is fetched there; it is still
    # outside.
    forward[0, 0, 0], backward[0, 0, 0] = 0.4, -0.4
    assert not_occluded(forward, backward, 4)[0, 0].tolist() == [True] * 5 + [False]


def test_occluded_pixels_count_only_where_asked() -> None:
    video, flow = moving_video(), moving_flow()
    flow.backward[..., :8] = 40.0
    video.levels[0][0, 1, :, :, :8] = -video.levels[0][0, 1, :, :, :8]
    assert loss(video, flow, occlusion=True) < 1e-5
    assert loss(video, flow, occlusion=False) > 0.1


@pytest.mark.parametrize("frame", [0, 1])
def test_padding_is_left_out_in_either_frame(frame: int) -> None:
    video = moving_video()
    video.levels[0][0, frame, :, 12:] = math.nan
    video.pads[0][0, frame, 12:] = True
    value = loss(video, moving_flow())
    assert value < 1e-5


def test_the_gradient_of_features_without_direction_is_finite() -> None:
    video = moving_video()
    video.levels[0][0, :, :, 12:] = 0.0
    video.levels[0].requires_grad_()
    loss(video, moving_flow(1, 0)).backward()
    assert torch.isfinite(video.levels[0].grad).all() and video.levels[0].grad.any()


def test_the_gradient_of_zero_features_beside_others_fits_into_half_precision() -> None:
    video = moving_video()
    video.levels[0][0, 0, :, 12:] = 0.0
    video.levels[0].requires_grad_()
    loss(video, moving_flow(1, 0)).backward()
    assert torch.isfinite(video.levels[0].grad.half()).all()


def test_nothing_visible_and_no_pair_cost_nothing() -> None:
    assert loss(moving_video(), moving_flow(100, 0)) == 0
    flow = moving_flow()
    flow.valid[:] = False
    assert loss(moving_video((1, 2)), flow, levels=[0, 1]) == 0


@pytest.mark.parametrize(
    ("side", "expected"),
    [("none", [True, True]), ("target", [False, True]), ("neighbour", [True, False])],
)
def test_stop_gradient(side: str, expected: list[bool]) -> None:
    video = moving_video()
    video.levels[0].requires_grad_()
    loss(video, moving_flow(1, 0), stop_gradient=side).backward()
    assert [bool(video.levels[0].grad[0, t].any()) for t in range(2)] == expected


def test_a_level_that_is_not_there() -> None:
    with pytest.raises(UserError, match=r"train\.consistency\.levels.*2"):
        loss(moving_video(), moving_flow(), levels=[2])
    with pytest.raises(UserError, match=r"level 3.*0 to 2"):
        loss(moving_video((1, 2, 4)), moving_flow(), levels=[0, 3])


def test_flow_is_pooled_by_the_stride_whatever_the_size_of_the_level() -> None:
    """A backbone may round its sizes down, and a stride of 10 may give the size of one of 8."""
    flow, seen = torch.arange(3.0).expand(1, 2, 3, 3), torch.ones(1, 3, 3, dtype=torch.bool)
    assert pool_flow(flow, seen, (1, 1), 8 / 4)[0].tolist() == [[[[0.25]], [[0.25]]]]
    for stride, means in ((10, [8 / 10, 2]), (11, [10 / 11, 2])):
        pooled, _ = pool_flow(flow, seen, (2, 2), stride / 4)
        assert pooled[0, 0, 0].tolist() == pytest.approx([4 / stride * mean for mean in means])
