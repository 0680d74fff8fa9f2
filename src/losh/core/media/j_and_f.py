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

from math import ceil, hypot

import cv2
import numpy as np

from losh.core.media.masks import iou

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
    if void is not None:
        predictions, truths = predictions & ~void, truths & ~void
    radius = tolerance_of(*truths.shape[1:])
    # No boundary lies more than a pixel outside the box around all masks, and most masks are small.
    x, y, w, h = cv2.boundingRect(np.asarray(predictions.any(0) | truths.any(0), np.uint8))
    around = np.s_[:, max(y - 1, 0) : y + h + 1, max(x - 1, 0) : x + w + 1]
    predictions, truths = predictions[around], truths[around]
    both = _counts_of_pairs(predictions, truths)
    j = iou(both, _sizes(predictions)[:, None] + _sizes(truths) - both)

    offsets = np.arange(-radius, radius + 1) ** 2
    disk = (offsets[:, None] + offsets <= radius**2).astype(np.uint8)
    predicted, true = ([boundary_map(mask) for mask in masks] for masks in (predictions, truths))
    near_predicted, near_true = (
        [cv2.dilate(boundary.astype(np.uint8), disk).astype(bool) for boundary in boundaries]
        for boundaries in (predicted, true)
    )
    size_predicted, size_true = _sizes(predicted)[:, None], _sizes(true)
    precision = _counts_of_pairs(predicted, near_true) / np.maximum(size_predicted, 1)
    recall = _counts_of_pairs(near_predicted, true) / np.maximum(size_true, 1)
    total = precision + recall
    f = np.where(total > 0, 2 * precision * recall / np.where(total > 0, total, 1), 0.0)
    return j, np.where((size_predicted == 0) & (size_true == 0), 1.0, f)


def tolerance_of(height: int, width: int) -> int:
    """Return the distance in pixels within which boundaries match, for an image of this size."""
    return ceil(TOLERANCE * hypot(height, width))


def boundary_map(mask: np.ndarray) -> np.ndarray:
    """Return the boundary pixels of a mask: bool `[H, W]` -> bool `[H, W]`."""
    padded = np.pad(mask, ((0, 1), (0, 1)), "edge")
    right, below, diagonal = padded[:-1, 1:], padded[1:, :-1], padded[1:, 1:]
    return (mask ^ right) | (mask ^ below) | (mask ^ diagonal)


def _sizes(masks: np.ndarray | list[np.ndarray]) -> np.ndarray:
    return np.array([np.count_nonzero(mask) for mask in masks], np.int64)


def _counts_of_pairs(
    first: np.ndarray | list[np.ndarray], second: np.ndarray | list[np.ndarray]
) -> np.ndarray:
    """Count pixels in both masks of each pair: bool `[P, H, W]`, `[O, H, W]` -> int64 `[P, O]`."""
    counts = [[np.count_nonzero(one & other) for other in second] for one in first]
    return np.array(counts, np.int64).reshape(len(first), len(second))
