"""The measures of the DAVIS benchmark: J and F of two masks.

Perazzi et al., "A benchmark dataset and evaluation methodology for video object segmentation" (CVPR
2016), section 5. J is the intersection over union. F compares boundaries; the details that the
paper leaves open are those of the benchmark's public evaluation
(davisvideochallenge/davis2017-evaluation):

* A pixel lies on the boundary if it differs from its right, its lower or its lower-right neighbour.
  Beyond the image the nearest pixel repeats, so an object cut by the image's border has no
  boundary along it.
* A boundary pixel is matched if the other mask's boundary has a pixel within the tolerance: 0.008
  of the image's diagonal, rounded up to whole pixels (8 at 480 x 854).
* Precision and recall are the matched parts of the predicted and the true boundary; F is their
  harmonic mean. If both boundaries are empty F = 1; if one is, or nothing matches, F = 0.
"""

from collections.abc import Sequence
from math import ceil, hypot
from typing import NamedTuple

import cv2
import numpy as np

from losh.core.media.masks import Areas, Rle, box_of, iou
from losh.core.media.patches import sampled

TOLERANCE = 0.008  # of the image's diagonal
JF = tuple[float, float]
"""J and F of an object or an expression, each the mean over a video's frames."""


def j_and_f(prediction: np.ndarray, truth: np.ndarray, void: np.ndarray | None = None) -> JF:
    """Return J and F of one object in one frame; see `pairwise_j_and_f`."""
    j, f = pairwise_j_and_f(prediction[None], truth[None], void)
    return j.item(), f.item()


def pairwise_j_and_f(
    predictions: np.ndarray, truths: np.ndarray, void: np.ndarray | None = None
) -> tuple[np.ndarray, np.ndarray]:
    """Return J and F of every predicted with every true object in one frame.

    Args:
        predictions: bool `[P, H, W]`, P objects.
        truths: bool `[O, H, W]`, O objects.
        void: bool `[H, W]`: pixels that count neither way. As in DAVIS, they are taken out of both
            masks before their boundaries are found.

    Returns:
        J and F, float64 `[P, O]` each.
    """
    known = None if void is None or not void.any() else ~void
    predicted, true = (
        [outlined(mask if known is None else mask & known) for mask in masks]
        for masks in (predictions, truths)
    )
    scores = np.array([[outlined_j_and_f(one, other) for other in true] for one in predicted])
    scores = scores.reshape(len(predicted), len(true), 2)
    return scores[..., 0], scores[..., 1]


class Outlined(NamedTuple):
    """A mask within a box around it, since most masks are small or empty."""

    corner: tuple[int, int]
    """The box's first row and column."""
    mask: np.ndarray
    boundary: np.ndarray
    near: np.ndarray
    """The pixels within the tolerance of the boundary."""
    area: int
    length: int
    """Of the boundary, in pixels."""


def outlined(mask: np.ndarray) -> Outlined:
    """Find the boundary of a mask, bool `[H, W]`, for any number of comparisons."""
    if not mask.any():
        nothing = mask[:0, :0]
        return Outlined((0, 0), nothing, nothing, nothing, 0, 0)
    x, y, w, h = cv2.boundingRect(np.ascontiguousarray(mask, np.uint8))
    box = _with_margin((x, y, x + w, y + h), mask.shape)
    return _outlined_in(box, mask[box], mask.shape)


def outlined_code(mask: Rle, void: np.ndarray) -> Outlined:
    """Return `outlined` of an encoded mask outside `void`, at a cost that grows with its size."""
    box = _with_margin([*map(int, box_of(mask))], void.shape)
    rows, columns = (np.arange(part.start, part.stop) for part in box)
    return _outlined_in(box, sampled(mask, rows, columns) & ~void[box], void.shape)


def _with_margin(box: Sequence[int], size: Sequence[int]) -> tuple[slice, slice]:
    left, top, right, bottom = box
    margin = tolerance_of(*size) + 1  # no boundary lies more than a pixel outside the mask
    return (
        slice(max(top - margin, 0), min(bottom + margin, size[0])),
        slice(max(left - margin, 0), min(right + margin, size[1])),
    )


def _outlined_in(box: tuple[slice, slice], pixels: np.ndarray, size: Sequence[int]) -> Outlined:
    mask, radius = np.ascontiguousarray(pixels, bool), tolerance_of(*size)
    boundary, offsets = boundary_map(mask), np.arange(-radius, radius + 1) ** 2
    disk = (offsets[:, None] + offsets <= radius**2).astype(np.uint8)
    near = cv2.dilate(boundary.view(np.uint8), disk).view(bool)
    area, length = int(np.count_nonzero(mask)), int(np.count_nonzero(boundary))
    return Outlined((box[0].start, box[1].start), mask, boundary, near, area, length)


def _common(predicted: Outlined, true: Outlined) -> list[tuple[slice, ...]]:
    """Return where the two boxes overlap, in each one's own rows and columns."""
    first = np.maximum(predicted.corner, true.corner)
    ends = (np.add(one.corner, one.mask.shape) for one in (predicted, true))
    last = np.maximum(np.minimum(*ends), first)
    corners = predicted.corner, true.corner
    return [tuple(map(slice, first - one, last - one, strict=True)) for one in corners]


def outlined_areas(predicted: Outlined, true: Outlined) -> Areas:
    """Return the intersection and the union of two masks of one frame."""
    ours, theirs = _common(predicted, true)
    both = int(np.count_nonzero(predicted.mask[ours] & true.mask[theirs]))
    return both, predicted.area + true.area - both


def outlined_j_and_f(predicted: Outlined, true: Outlined) -> JF:
    """Return J and F of two masks of one frame."""
    ours, theirs = _common(predicted, true)
    j = float(iou(*outlined_areas(predicted, true)))
    if not (predicted.length and true.length):
        return j, float(predicted.length == true.length)
    precision = np.count_nonzero(predicted.boundary[ours] & true.near[theirs]) / predicted.length
    recall = np.count_nonzero(predicted.near[ours] & true.boundary[theirs]) / true.length
    return j, 2 * precision * recall / (precision + recall) if precision + recall else 0.0


def tolerance_of(height: int, width: int) -> int:
    """Return the distance in pixels within which boundaries match, for an image of this size."""
    return ceil(TOLERANCE * hypot(height, width))


def boundary_map(mask: np.ndarray) -> np.ndarray:
    """Return the boundary pixels of a mask: bool `[H, W]` -> bool `[H, W]`."""
    padded = np.pad(mask, ((0, 1), (0, 1)), "edge")
    right, below, diagonal = padded[:-1, 1:], padded[1:, :-1], padded[1:, 1:]
    return (mask ^ right) | (mask ^ below) | (mask ^ diagonal)
