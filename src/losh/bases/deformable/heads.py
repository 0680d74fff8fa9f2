"""Heads on a deformable decoder's queries: scores, boxes, and masks by dynamic convolutions.

ReferFormer and SgMg use them. M frames, N queries, C channels, h w cells.
"""

import copy
import math
from collections.abc import Sequence
from itertools import pairwise
from typing import cast

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.networks.constants import tensor_like
from losh.networks.losh.layers import MLP

PRIOR = 0.01
"""Initial probability that a query is the object."""
COORDINATES = 2
"""Input channels of a dynamic convolution that hold the distance to the query's object, x and y."""


def class_heads(width: int, layers: int) -> nn.ModuleList:
    """One per decoder layer: [..., width] -> [..., 1], the logit of being the object."""
    head = nn.Linear(width, 1)
    nn.init.constant_(head.bias, -math.log((1 - PRIOR) / PRIOR))
    return clones(head, layers)


def box_heads(width: int, layers: int) -> nn.ModuleList:
    """Make one head per decoder layer: [..., width] -> [..., 4], the change of a box's logits.

    Initially only the first layer changes anything: it makes small boxes, and the later layers
    leave them as they are.
    """
    head = MLP(width, 4, 3)
    last = head.linears()[-1]
    nn.init.zeros_(last.weight)
    nn.init.zeros_(last.bias)
    heads = clones(head, layers)
    nn.init.constant_(cast(MLP, heads[0]).linears()[-1].bias[2:], -2.0)
    return heads


def controller(width: int, numbers: int) -> MLP:
    """[..., width] -> [..., numbers], the weights of a query's dynamic convolutions."""
    head = MLP(width, numbers, 3)
    for layer in head.linears():
        nn.init.xavier_uniform_(layer.weight)
        nn.init.zeros_(layer.bias)
    return head


def clones(module: nn.Module, count: int) -> nn.ModuleList:
    """Make copies with the same initial weights."""
    return nn.ModuleList(copy.deepcopy(module) for _ in range(count))


def parameter_count(channels: int, widths: Sequence[int]) -> int:
    """Count the weights of a query's convolutions from `channels` features to these widths."""
    layers = list(pairwise([channels + COORDINATES, *widths]))
    return sum(a * b for a, b in layers) + sum(b for _, b in layers)


def dynamic_masks(
    features: Tensor, parameters: Tensor, widths: Sequence[int], offsets: Tensor
) -> Tensor:
    """Run each query's own 1x1 convolutions, with ReLU between them (CondInst, arXiv 2003.05664).

    Always float32: the offsets are too large for half precision.

    Args:
        features: [M, C, h, w].
        parameters: [M, N, P], all layers' weights (output channel by output channel), then all
            biases.
        widths: output channels of each layer.
        offsets: [M, N, 2, h, w] in pixels, of `cell_offsets`: two more input channels, after the
            features.

    Returns:
        [M, N, widths[-1], h, w].
    """
    channels = features.shape[1]
    with torch.autocast(features.device.type, enabled=False):
        features, parameters = features.float(), parameters.float()
        inputs = [channels + COORDINATES, *widths[:-1]]
        sizes = [a * b for a, b in zip(inputs, widths, strict=True)] + [*widths]
        parts = parameters.split(sizes, 2)
        weights = [
            part.unflatten(2, (b, a)) for part, a, b in zip(parts, inputs, widths, strict=False)
        ]
        biases = [bias[..., None, None] for bias in parts[len(widths) :]]
        # All queries of a frame share its features: they are not copied N times.
        of_features, of_offsets = weights[0].split([channels, COORDINATES], 3)
        x = torch.einsum("mnoc,mchw->mnohw", of_features, features)
        x = x + torch.einsum("mnoc,mnchw->mnohw", of_offsets, offsets) + biases[0]
        for weight, bias in zip(weights[1:], biases[1:], strict=True):
            x = torch.einsum("mnoc,mnchw->mnohw", weight, F.relu(x)) + bias
    return x


def cell_offsets(references: Tensor, sizes: Tensor, shape: tuple[int, int], stride: int) -> Tensor:
    """Return the offsets from cell centres to the queries' reference points.

    Args:
        references: [M, N, 2], (x, y) in parts of the frame's unpadded width and height.
        sizes: [M, 2], that (height, width) in pixels.
        shape: (h, w) of the cells.
        stride: pixels that a cell spans.

    Returns:
        Float32 [M, N, 2, h, w], x first, in pixels of the network input.
    """
    rows, columns = (
        tensor_like(range(stride // 2, stride * side, stride), references, torch.float32)
        for side in shape
    )
    points = references.float() * sizes.flip(1)[:, None]  # [M, N, 2]
    x = points[..., 0, None, None] - columns
    y = points[..., 1, None, None] - rows[:, None]
    return torch.stack(torch.broadcast_tensors(x, y), 2)
