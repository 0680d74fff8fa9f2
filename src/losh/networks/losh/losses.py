"""Losses that several base pipelines share, and LoSh's long-short intersection.

All of them are SUMS over matched pairs, clips or frames, or the terms of such a sum: the criterion
divides them.

Shape letters: P matched pairs of an expression and a query, the others as in
`losh.networks.losh.structures`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Any, Self

import torch
import torch.nn.functional as F
from torch import Tensor

from losh import nn
from losh.networks.constants import tensor_like
from losh.networks.losh.structures import Indices, Targets, size_of

ALPHA, GAMMA = 0.25, 2.0
"""Parameters of every focal loss (arXiv 1708.02002); published for all bases."""
EMPTY_CELL = 0.2
"""Weight of an encoder cell without the referred object (ours)."""
_LOGIT_BYTES = 16
"""That the matching needs for each enlarged mask logit."""


@dataclass(frozen=True)
class Loss:
    """One loss of a (micro-)batch. The step's loss is weight * sum / count of the divisor."""

    sum: Tensor
    """Scalar: the SUM over the batch, so that sums of devices and parts add up."""
    divisor: str
    """Which of the step's counts divides it: a key of `Objective.count`."""
    weight: float
    """In the total; the criterion leaves out losses of weight 0."""
    terms: Tensor | None = field(default=None, kw_only=True)
    """What `sum` adds up, in the batch's order along axis 0. With them, the criterion can tell the
    layers and streams of a stacked batch apart."""

    @classmethod
    def of(cls, terms: Tensor, divisor: str, weight: float) -> Self:
        """Make a loss of its `terms`, or of their sum."""
        return cls(terms.sum(), divisor, weight, terms=terms if terms.ndim else None)

    def mean(self, counts: Mapping[str, float]) -> Tensor:
        """Return the step's loss without its weight, from the step's counts."""
        return self.sum / max(counts[self.divisor], 1.0)


def resized(logits: Tensor, size: tuple[int, int]) -> Tensor:
    """Resize mask logits [P, N, h, w] -> [P, N, H, W], bilinear (released behaviour)."""
    return F.interpolate(logits, size=size, mode="bilinear", align_corners=False)


def frame_chunks(logits: Tensor, size: tuple[int, int], budget: int) -> list[slice]:
    """Divide the frames of logits [K, N, h, w] into runs that fit a budget when resized to `size`.

    All 12 frames of 50 queries at 640 x 360 would take 553 MB in every intermediate result.
    """
    frames, queries = logits.shape[:2]
    step = max(1, budget // (_LOGIT_BYTES * queries * size[0] * size[1]))
    return [slice(first, first + step) for first in range(0, frames, step)]


def padded(masks: Tensor, size: tuple[int, int]) -> Tensor:
    """Pad a clip's masks [..., H_i, W_i] with zeros below and on the right: float [..., *size]."""
    height, width = masks.shape[-2:]
    return F.pad(masks.float(), (0, size[1] - width, 0, size[0] - height))


def referred_masks(targets: Sequence[Targets], size: tuple[int, int]) -> Tensor:
    """Return each expression's referred instance, float [E, K, *size]; zeros without one."""
    masks = [
        t.masks[t.referred] if t.referred >= 0 else t.masks.new_zeros(t.masks.shape[1:])
        for t in targets
    ]
    if len({x.shape for x in masks}) == 1:
        return padded(torch.stack(masks), size)
    return torch.stack([padded(x, size) for x in masks])


def owners(counts: Sequence[int], like: Tensor) -> Tensor:
    """Return each expression's index as often as `counts` says, on the device of `like`."""
    return tensor_like([e for e, n in enumerate(counts) for _ in range(n)], like, torch.long)


def matched_pairs(indices: list[Indices], device: torch.device) -> tuple[Tensor, Tensor]:
    """Return the expression and the query of each matched pair: long [P] twice; P may be 0."""
    queries = torch.cat([query for query, _ in indices]).to(device, non_blocking=True)
    return owners([len(query) for query, _ in indices], queries), queries


def matched_masks(targets: list[Targets], indices: list[Indices]) -> Tensor:
    """Return the matched instances' masks in the order of `matched_pairs`, [P, K, H, W].

    The targets have masks of one size.
    """
    masks = torch.cat([t.masks for t in targets])
    firsts = accumulate((len(t.masks) for t in targets), initial=0)
    offsets = [first for first, (_, i) in zip(firsts, indices, strict=False) for _ in range(len(i))]
    instances = torch.cat([i for _, i in indices]).to(masks.device, non_blocking=True)
    return masks[instances + tensor_like(offsets, instances)]


def covered(masks: Tensor, stride: int, grid: tuple[int, int]) -> Tensor:
    """Return the part of each cell of `stride` x `stride` px that a mask covers.

    [..., H, W] -> float [..., *grid]. What lies beyond the lower or right edge is not covered.
    """
    height, width = masks.shape[-2:]
    whole = F.pad(masks.float(), (0, -width % stride, 0, -height % stride))
    cells = F.avg_pool2d(whole.flatten(0, -3)[:, None], stride)[:, 0]
    return padded(cells.unflatten(0, masks.shape[:-2]), grid)


def focal_terms(logits: Tensor, wanted: Tensor) -> Tensor:
    """Compute the sigmoid focal loss of each logit; `wanted`, from 0 to 1, is broadcast to them."""
    entropy = F.binary_cross_entropy_with_logits(logits, wanted.expand_as(logits), reduction="none")
    wrong = torch.addcmul(wanted, logits.sigmoid(), 1 - 2 * wanted)  # the other class's probability
    return (1 - ALPHA + (2 * ALPHA - 1) * wanted) * entropy * wrong**GAMMA


def dice_terms(logits: Tensor, masks: Tensor) -> Tensor:
    """1 - (2 sum(p m) + 1) / (sum p + sum m + 1) of each mask: [..., H, W] twice -> [...]."""
    probability, pixels = logits.sigmoid(), (-2, -1)
    overlap = (probability * masks).sum(pixels)
    return 1 - (2 * overlap + 1) / (probability.sum(pixels) + masks.sum(pixels) + 1)


def mask_terms(logits: Tensor, masks: Tensor) -> dict[str, Tensor]:
    """Compute `focal`, a mean over pixels, and `dice` of each mask: [..., H, W] twice -> [...]."""
    return {"focal": focal_terms(logits, masks).mean((-2, -1)), "dice": dice_terms(logits, masks)}


def focal_loss(logits: Tensor, masks: Tensor) -> Tensor:
    """Sigmoid focal loss, mean over pixels, sum over pairs: [P, H, W] twice -> scalar."""
    return focal_terms(logits, masks).mean((1, 2)).sum()


def dice_loss(logits: Tensor, masks: Tensor) -> Tensor:
    """Sum `dice_terms` over pairs: [P, H, W] twice -> scalar."""
    return dice_terms(logits, masks).sum()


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
    levels = zip(zip(*read, strict=True), strides, strict=False)
    losses = [cell_reference_loss(torch.stack(log_p), targets, s) for log_p, s in levels]
    return {
        "encoder_reference": Loss(torch.stack(losses).mean(), "frames", params.encoder_reference)
    }


def cell_reference_loss(log_p: Tensor, targets: list[Targets], stride: int) -> Tensor:
    """Cross-entropy of (referred, no object) over the encoder's visual cells.

    Ours: dense early supervision of the referring expression. A cell's target is the part of it
    that the referred instance covers. Each frame takes the mean over its cells. Cells without the
    instance count `EMPTY_CELL` times as much as those that it fills, and padding does not count.

    Args:
        log_p: [..., B, K, h, w, 2] logarithms of the two probabilities.
        stride: pixels of the network input that a cell spans.

    Returns:
        Scalar: the sum over clips and frames.
    """
    grid = size_of(log_p.shape[-3:-1])
    whole = grid[0] * stride, grid[1] * stride
    wanted = F.avg_pool2d(referred_masks(targets, whole), stride)
    # The masks' size tells where the padding begins.
    sizes = tensor_like([t.masks.shape[-2:] if len(t.masks) else whole for t in targets], wanted)
    rows, columns = (
        (side[:, None] / stride - tensor_like(range(cells), wanted)).clamp(0, 1)
        for side, cells in zip(sizes.unbind(1), grid, strict=True)
    )
    weight = rows[:, None, :, None] * columns[:, None, None]
    weight = weight * (EMPTY_CELL + (1 - EMPTY_CELL) * wanted)
    entropy = -(wanted * log_p[..., 0] + (1 - wanted) * log_p[..., 1])
    return ((weight * entropy).sum((-2, -1)) / weight.sum((2, 3)).clamp(min=1e-6)).sum()
