"""The consistency loss of a batch of clips: its pairs of frames and levels, for `losh.nn`."""

from functools import partial

import torch
from torch import Tensor
from torch.utils.checkpoint import checkpoint

from losh import nn
from losh.core.params import ConsistencyParams
from losh.data.clips.dataset import FLOW_STRIDE
from losh.errors import UserError
from losh.networks.losh.structures import ClipFlow, VideoFeats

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
