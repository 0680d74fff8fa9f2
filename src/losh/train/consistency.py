"""The consistency loss of a batch of clips: its pairs of frames and levels, for `losh.nn`."""

from functools import partial

import torch
from torch import Tensor
from torch.utils.checkpoint import checkpoint

from losh import nn
from losh.core.params import ConsistencyParams
from losh.core.runtime.compute import CPU_BUDGET
from losh.data.clips.dataset import FLOW_STRIDE
from losh.errors import UserError
from losh.networks.losh.structures import ClipFlow, VideoFeats, copy_to

_CELL_BYTES = 20
"""That the backward pass needs for each number of a compared map."""


def consistency_loss(
    video: VideoFeats,
    annotated: Tensor,
    flow: ClipFlow,
    params: ConsistencyParams,
    budget: int = CPU_BUDGET,
) -> Tensor:
    """Compute the distance between annotated frames and their warped neighbours.

    Args:
        video: features of all T frames of B clips.
        annotated: [B, K] long, the frames where the flow starts.
        flow: of the same clips.
        params: levels (counted from the finest), distance, occlusion, stop_gradient.
        budget: bytes. Pairs that would keep more are warped again in the backward pass.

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
    pairs = copy_to(flow.valid.nonzero(), flow.forward.device) if flow.pairs is None else flow.pairs
    cells = sum(video.levels[i].shape[2:].numel() for i in params.levels)
    at_once = max(1, budget // (_CELL_BYTES * cells))
    distance = partial(_distance_of_pairs, video, annotated, flow, params)
    if len(pairs) <= at_once:
        return distance(pairs)
    recomputed = partial(checkpoint, distance, use_reentrant=False, preserve_rng_state=False)
    return torch.stack([recomputed(some) for some in pairs.split(at_once)]).sum()


def _distance_of_pairs(
    video: VideoFeats, annotated: Tensor, flow: ClipFlow, params: ConsistencyParams, pairs: Tensor
) -> Tensor:
    """Compute `consistency_loss` for `pairs` [P, 3], which are indices into `flow.valid`."""
    clip, frame, side = pairs.unbind(1)
    forward = flow.forward[clip, frame, side]
    backward = flow.backward[clip, frame, side] if params.occlusion else None
    here, there = (clip, annotated[clip, frame]), (clip, flow.neighbour[clip, frame, side])
    total = torch.zeros((), device=forward.device)
    for i in params.levels:
        level, pad = video.levels[i], video.pads[i]
        total = total + nn.consistency_loss(
            (level.detach() if params.stop_gradient == "target" else level)[here].float(),
            (level.detach() if params.stop_gradient == "neighbour" else level)[there].float(),
            forward,
            backward,
            distance=params.distance,
            pad=pad[here],
            neighbour_pad=pad[there],
            stride=video.strides[i] or None,
            flow_stride=FLOW_STRIDE,
            reduction="sum",
        )
    return total / len(params.levels)
