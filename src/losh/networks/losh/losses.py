"""Losses that several base pipelines share, and LoSh's long-short intersection.

All of them are SUMS over matched pairs, clips or frames: the criterion divides them.

Shape letters: P matched pairs of an expression and a query, the others as in
`losh.networks.losh.structures`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor
from torchvision.ops import sigmoid_focal_loss

from losh import nn
from losh.networks.losh.structures import Indices, Targets, size_of

ALPHA, GAMMA = 0.25, 2.0
"""Parameters of every focal loss (arXiv 1708.02002); published for all bases."""
EMPTY_CELL = 0.2
"""Weight of an encoder cell without the referred object (ours)."""
_CHUNK = 2**23
"""Mask logits that the matching enlarges at once, unless one frame has more."""


@dataclass(frozen=True)
class Loss:
    """One loss of a (micro-)batch. The step's loss is weight * sum / count of the divisor."""

    sum: Tensor
    """Scalar: the SUM over the batch, so that sums of devices and parts add up."""
    divisor: str
    """Which of the step's counts divides it: a key of `Objective.count`."""
    weight: float
    """In the total; the criterion leaves out losses of weight 0."""

    def mean(self, counts: Mapping[str, float]) -> Tensor:
        """Return the step's loss without its weight, from the step's counts."""
        return self.sum / max(counts[self.divisor], 1.0)


def resized(logits: Tensor, size: tuple[int, int]) -> Tensor:
    """Resize mask logits [P, N, h, w] -> [P, N, H, W], bilinear (released behaviour)."""
    return F.interpolate(logits, size=size, mode="bilinear", align_corners=False)


def frame_chunks(logits: Tensor, size: tuple[int, int]) -> list[slice]:
    """Divide the frames of logits [K, N, h, w] into runs that are small when resized to `size`.

    All 12 frames of 50 queries at 640 x 360 would take 553 MB in every intermediate result.
    """
    frames, queries = logits.shape[:2]
    step = max(1, _CHUNK // (queries * size[0] * size[1]))
    return [slice(first, first + step) for first in range(0, frames, step)]


def padded(masks: Tensor, size: tuple[int, int]) -> Tensor:
    """Pad a clip's masks [..., H_i, W_i] with zeros below and on the right: float [..., *size]."""
    height, width = masks.shape[-2:]
    return F.pad(masks.float(), (0, size[1] - width, 0, size[0] - height))


def matched_pairs(indices: list[Indices], device: torch.device) -> tuple[Tensor, Tensor]:
    """Return the expression and the query of each matched pair: long [P] twice; P may be 0."""
    rows = [torch.full_like(query, b) for b, (query, _) in enumerate(indices)]
    queries = [query for query, _ in indices]
    row, query = (torch.cat(x).to(device, non_blocking=True) for x in (rows, queries))
    return row, query


def matched_masks(targets: list[Targets], indices: list[Indices]) -> Tensor:
    """Return the matched instances' masks in the order of `matched_pairs`, [P, K, H, W].

    The targets have masks of one size.
    """
    return torch.cat(
        [
            t.masks[i.to(t.masks.device, non_blocking=True)]
            for t, (_, i) in zip(targets, indices, strict=True)
        ]
    )


def covered(masks: Tensor, stride: int, grid: tuple[int, int]) -> Tensor:
    """Return the part of each cell of `stride` x `stride` px that a mask covers.

    [..., H, W] -> float [..., *grid]. What lies beyond the lower or right edge is not covered.
    """
    height, width = masks.shape[-2:]
    whole = F.pad(masks.float(), (0, -width % stride, 0, -height % stride))
    cells = F.avg_pool2d(whole.flatten(0, -3)[:, None], stride)[:, 0]
    return padded(cells.unflatten(0, masks.shape[:-2]), grid)


def focal_loss(logits: Tensor, masks: Tensor) -> Tensor:
    """Sigmoid focal loss, mean over pixels, sum over pairs: [P, H, W] twice -> scalar."""
    return sigmoid_focal_loss(logits, masks, ALPHA, GAMMA).mean((1, 2)).sum()


def dice_loss(logits: Tensor, masks: Tensor) -> Tensor:
    """1 - (2 sum(p m) + 1) / (sum p + sum m + 1), summed over pairs: [P, H, W] twice -> scalar."""
    probability = logits.sigmoid()
    overlap = (probability * masks).sum((1, 2))
    return (1 - (2 * overlap + 1) / (probability.sum((1, 2)) + masks.sum((1, 2)) + 1)).sum()


def intersection_coefficient(long: Tensor, short: Tensor, form: str) -> Tensor:
    """Return how much of the long mask lies inside the short one: logits [..., H, W] -> [...]."""
    return 1 - nn.intersection_loss(long, short, "none", form=form)


def intersection_loss(
    long: Tensor, short: Tensor, form: str, counted: Tensor | None = None
) -> Tensor:
    """Sum `losh.nn.intersection_loss` over matched pairs: logits [P, H, W] twice -> scalar.

    Divided by the number of pairs it is the released loss. An empty long mask costs nothing.
    `counted` (bool [P]) says which pairs count; None: all.
    """
    outside = nn.intersection_loss(long, short, "none", form=form)
    return outside.sum() if counted is None else (outside * counted).sum()


def encoder_loss(
    streams: list[list[Tensor]], targets: list[Targets], strides: list[int], params: Any
) -> dict[str, Loss]:
    """Return the loss `encoder_reference`: its mean over levels, summed over streams (ours).

    Args:
        streams: of the long and, where it runs, of the short stream: see `cell_reference_loss`,
            level by level.
        strides: of the levels.
        params: weights of the losses; `encoder_reference_streams` may leave the short stream out,
            since a short text may fit several objects.
    """
    if not params.encoder_reference:
        return {}
    read = streams[:1] if params.encoder_reference_streams == "long" else streams
    losses = [
        [cell_reference_loss(log_p, targets, s) for log_p, s in zip(levels, strides, strict=False)]
        for levels in read
    ]
    total = torch.stack([torch.stack(of_levels).mean() for of_levels in losses]).sum()
    return {"encoder_reference": Loss(total, "frames", params.encoder_reference)}


def cell_reference_loss(log_p: Tensor, targets: list[Targets], stride: int) -> Tensor:
    """Cross-entropy of (referred, no object) over the encoder's visual cells.

    Ours: dense early supervision of the referring expression. A cell's target is the part of it
    that the referred instance covers. Each frame takes the mean over its cells. Cells without the
    instance count `EMPTY_CELL` times as much as those that it fills, and padding does not count.

    Args:
        log_p: [B, K, h, w, 2] logarithms of the two probabilities.
        stride: pixels of the network input that a cell spans.

    Returns:
        Scalar: the sum over clips and frames.
    """
    losses = []
    for clip, target in zip(log_p, targets, strict=True):
        grid = size_of(clip.shape[1:3])
        inside, wanted = clip.new_ones((1, *grid)), clip.new_zeros((len(clip), *grid))
        if len(target.masks):  # their size tells where the padding begins
            inside = covered(torch.ones_like(target.masks[0, :1]), stride, grid)
        if target.referred >= 0:
            wanted = covered(target.masks[target.referred], stride, grid)
        weight = inside * (EMPTY_CELL + (1 - EMPTY_CELL) * wanted)
        entropy = -(wanted * clip[..., 0] + (1 - wanted) * clip[..., 1])
        losses.append(((weight * entropy).sum((1, 2)) / weight.sum((1, 2)).clamp(min=1e-6)).sum())
    return torch.stack(losses).sum()
