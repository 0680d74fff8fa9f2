"""The helpers of `train.consistency` up to 2d7c19fb, for flow of stride 4; now in `losh.nn`."""

import torch
from torch import Tensor

from losh.data.clips.dataset import FLOW_STRIDE
from losh.nn import SLACK, area_weights, not_occluded, pool_flow

ABSOLUTE = SLACK / FLOW_STRIDE**2


def visible(forward: Tensor, backward: Tensor) -> Tensor:
    """See `not_occluded`."""
    return not_occluded(forward, backward, FLOW_STRIDE)


def to_stride(
    flow: Tensor, seen: Tensor, stride: int, size: tuple[int, int]
) -> tuple[Tensor, Tensor]:
    """See `pool_flow`; `stride` is in pixels of the network's input."""
    return pool_flow(flow, seen, size, stride / FLOW_STRIDE)


def pooling_weights(cells: int, stride: int, flow_cells: int, device: torch.device) -> Tensor:
    """See `area_weights`; `stride` is in pixels of the network's input."""
    return area_weights(cells, stride / FLOW_STRIDE, flow_cells, device)
