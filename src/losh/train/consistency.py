"""Forward-backward visual consistency: neighbours' features, moved along the flow, should agree.

Published (LoSh, abstract and figure): features straight from the visual encoder are warped from the
previous and next frame into the annotated one by optical flow and compared. Those sources leave the
rest open, and we have not read the paper's text: levels, distance, occlusion test, stop-gradient
and averages are our choices.
"""

from functools import partial

import torch
import torch.nn.functional as F
from torch import Tensor
from torch.utils.checkpoint import checkpoint

from losh.core.params import ConsistencyParams
from losh.data.clips.dataset import FLOW_STRIDE
from losh.errors import UserError
from losh.networks.losh.structures import ClipFlow, VideoFeats, size_of

RELATIVE, ABSOLUTE = 0.01, 0.5 / FLOW_STRIDE**2
"""Constants of the forward-backward check: ratio and slack of Sundaram et al., ECCV 2010. Their
slack of 0.5 is in squared pixels of the frame, ours in those of the flow's grid."""
WHOLLY = 0.999
"""A bilinear sample of less weight touches the outside or padding."""
_PAIRS_AT_ONCE = 8
"""Of more pairs, the backward pass warps this many again at a time. Keeping the finest level's
tensors for a clip of 12 annotated frames would take 0.6 GB."""


def consistency_loss(
    video: VideoFeats, annotated: Tensor, flow: ClipFlow, params: ConsistencyParams
) -> Tensor:
    """Compute the distance between annotated frames and their warped neighbours.

    Args:
        video: features of all T frames of B clips.
        annotated: [B, K] long, the frames where the flow starts.
        flow: of the same clips.
        params: levels (counted from the finest), distance, occlusion, stop_gradient.

    Returns:
        Scalar: mean over a pair's valid cells, mean over levels, SUM over the pairs with a flow. A
        pair without a valid cell adds 0.

    Raises:
        UserError: a level that the backbone does not have.
    """
    if max(params.levels) >= len(video.levels):
        raise UserError(
            f"train.consistency.levels: the backbone has no level {max(params.levels)}",
            f"Use 0 to {len(video.levels) - 1}",
        )
    pairs = flow.valid.nonzero().to(flow.forward.device, non_blocking=True)
    distance = partial(_distance_of_pairs, video, annotated, flow, params)
    if len(pairs) <= _PAIRS_AT_ONCE:
        return distance(pairs)
    recomputed = partial(checkpoint, distance, use_reentrant=False, preserve_rng_state=False)
    return torch.stack([recomputed(some) for some in pairs.split(_PAIRS_AT_ONCE)]).sum()


def _distance_of_pairs(
    video: VideoFeats, annotated: Tensor, flow: ClipFlow, params: ConsistencyParams, pairs: Tensor
) -> Tensor:
    """Compute `consistency_loss` for `pairs` [P, 3], which are indices into `flow.valid`."""
    clip, frame, side = pairs.unbind(1)
    forward, backward = (way[clip, frame, side].float() for way in (flow.forward, flow.backward))
    seen = torch.ones_like(forward[:, 0], dtype=torch.bool)  # [P, h, w]
    if params.occlusion:
        seen = visible(forward, backward)
    target_frame, neighbour_frame = annotated[clip, frame], flow.neighbour[clip, frame, side]
    total = torch.zeros((), device=forward.device)
    for i in params.levels:
        level, pad = video.levels[i], video.pads[i]
        target = _unpadded(level, pad, clip, target_frame)  # [P, C, Hi, Wi]
        neighbour = _unpadded(level, pad, clip, neighbour_frame)
        if params.stop_gradient == "target":
            target = target.detach()
        elif params.stop_gradient == "neighbour":
            neighbour = neighbour.detach()
        shift, clear = to_stride(forward, seen, video.strides[i], size_of(level.shape[-2:]))
        warped, inside = warp(neighbour, pad[clip, neighbour_frame], shift)
        valid = clear & inside & ~pad[clip, target_frame]
        total = total + _mean_distance(target, warped, valid, params.distance).sum()
    return total / len(params.levels)


def _unpadded(level: Tensor, pad: Tensor, clip: Tensor, frame: Tensor) -> Tensor:
    """Take frames of some clips, [B, T, C, h, w] -> [P, C, h, w], zeroed where padded."""
    return level[clip, frame].float().masked_fill(pad[clip, frame][:, None], 0)


def visible(forward: Tensor, backward: Tensor) -> Tensor:
    """Return where the forward-backward check holds, bool [P, h, w].

    |wf + wb(x + wf)|^2 < 0.01 (|wf|^2 + |wb|^2) + 0.5 / 4^2, with forward wf and backward wb
    [P, 2, h, w] in pixels of their own grid. Also False where x + wf leaves the frame.
    """
    back, inside = warp(backward, torch.zeros_like(backward[:, 0], dtype=torch.bool), forward)
    gap = (forward + back).square().sum(1)
    return inside & (gap < RELATIVE * (forward.square().sum(1) + back.square().sum(1)) + ABSOLUTE)


def to_stride(
    flow: Tensor, seen: Tensor, stride: int, size: tuple[int, int]
) -> tuple[Tensor, Tensor]:
    """Average flow of stride 4 over the cells of a level, by the area that they share.

    At the lower and right edge a cell may hold fewer of them, which keeps positions exact for sizes
    that are not a multiple of the stride. A cell counts where most of its area does.

    Args:
        flow: [P, 2, h, w] in pixels of the stride-4 grid.
        seen: [P, h, w] bool, where the flow holds.
        stride: pixels of the network input per cell of the level.
        size: (height, width) of the level.

    Returns:
        Flow [P, 2, *size] in cells of the level, and bool [P, *size].
    """
    whole = torch.cat([flow, seen[:, None].float()], 1)
    factor, rest = divmod(stride, FLOW_STRIDE)
    if not rest and size == tuple(-(-side // factor) for side in flow.shape[-2:]):
        pooled = F.avg_pool2d(whole, factor, ceil_mode=True)
    else:
        rows, columns = (
            pooling_weights(cells, stride, flow_cells, flow.device)
            for cells, flow_cells in zip(size, flow.shape[-2:], strict=True)
        )
        pooled = rows @ whole @ columns.T
    return pooled[:, :2] / (stride / FLOW_STRIDE), pooled[:, 2] > 0.5


def pooling_weights(cells: int, stride: int, flow_cells: int, device: torch.device) -> Tensor:
    """Return the weights that average the flow's cells over each cell, along one side.

    [cells, flow_cells]: shares of the covered length, rows add up to 1.
    """
    start = torch.arange(cells, device=device)[:, None] * stride
    flow_start = torch.arange(flow_cells, device=device) * FLOW_STRIDE
    ends = torch.minimum(start + stride, flow_start + FLOW_STRIDE)
    shared = (ends - torch.maximum(start, flow_start)).clamp(min=0).float()
    return shared / shared.sum(1, keepdim=True).clamp(min=1)


def warp(source: Tensor, pad: Tensor, flow: Tensor) -> tuple[Tensor, Tensor]:
    """Fetch source(x + flow(x)), bilinear.

    Args:
        source: [P, C, h, w].
        pad: [P, h, w] bool, cells of the source that are padding.
        flow: [P, 2, h, w], u then v, in cells.

    Returns:
        The values [P, C, h, w], and bool [P, h, w]: whether all of the sample lay inside the frame
        and outside of the padding.
    """
    height, width = flow.shape[-2:]
    row = torch.arange(height, device=flow.device, dtype=flow.dtype)[:, None]
    column = torch.arange(width, device=flow.device, dtype=flow.dtype)
    # With align_corners=False the centre of cell i of n lies at (2 i + 1) / n - 1.
    x = (2 * (column + flow[:, 0]) + 1) / width - 1
    y = (2 * (row + flow[:, 1]) + 1) / height - 1
    with_pad = torch.cat([source, (~pad)[:, None].to(source.dtype)], 1)
    fetched = F.grid_sample(with_pad, torch.stack([x, y], dim=-1), align_corners=False)
    return fetched[:, :-1], fetched[:, -1] > WHOLLY


def _mean_distance(target: Tensor, warped: Tensor, valid: Tensor, distance: str) -> Tensor:
    """Average the distance of [P, C, h, w] over the valid cells [P, h, w]; 0 where none is."""
    if distance == "cosine":
        target, warped = (F.normalize(x, dim=1, eps=1e-6) for x in (target, warped))
        apart = 1 - (target * warped).sum(1)
    elif distance == "l2":
        # Not sqrt, whose gradient is infinite where both frames are equal.
        apart = torch.linalg.vector_norm(target - warped, dim=1) / target.shape[1] ** 0.5
    else:
        apart = (target - warped).abs().mean(1)
    return torch.where(valid, apart, 0).sum((1, 2)) / valid.sum((1, 2)).clamp(min=1)
