"""The measures of the DAVIS benchmark: J and F of two masks, and its unsupervised task.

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

Papers print Refer-DAVIS17 by the unsupervised task, whose input is a label map for each frame
(`label_map`, by the inference script that the published systems share):

* The objects are 1 to the largest id in the first annotated frame; every frame counts.
* J and F of each predicted with each true object are averaged over the frames, and the assignment
  with the largest sum of their means is taken; missing predictions are empty masks. This is
  generous: an object found under another's expression counts as found.
"""

from collections.abc import Iterable
from math import ceil, fsum, hypot

import cv2
import numpy as np
from scipy.optimize import linear_sum_assignment

from losh.masking.inference.overlap import iou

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


def mean_scores(scores: Iterable[JF]) -> dict[str, float]:
    """Return `j`, `f` and `j_and_f` (the mean of both), each the mean over objects."""
    js, fs = zip(*scores, strict=True)
    # fsum: the same to the last bit in whatever order processes send them.
    j, f = fsum(js) / len(js), fsum(fs) / len(fs)
    return {"j": j, "f": f, "j_and_f": (j + f) / 2}


def label_map(probabilities: np.ndarray) -> np.ndarray:
    """Put all objects into one label map.

    As published, probabilities under 0.5 are no object's, and each pixel takes the largest.

    Args:
        probabilities: float `[P, H, W]`, of P objects, in the order of their labels.

    Returns:
        uint8 `[H, W]`: 0 background, p + 1 for object p; of equal probabilities the first object's.
    """
    labels = (probabilities.argmax(axis=0) + 1).astype(np.uint8)
    labels[probabilities.max(axis=0) < 0.5] = 0
    return labels


class UnsupervisedVideo:
    """Scores one video in DAVIS's unsupervised task, frame by frame."""

    def __init__(self, num_predicted: int, first_frame: Iterable[str]) -> None:
        """Expect labels up to `num_predicted`; `first_frame` holds the ids of its true objects."""
        last = max((int(instance) for instance in first_frame), default=0)
        self.instances = [str(instance) for instance in range(1, last + 1)]
        # What is not predicted is an empty mask.
        self.num_labels = max(num_predicted, last)
        self.last_label = self.num_frames = 0
        self.sums = np.zeros((2, self.num_labels, last))

    def add(self, labels: np.ndarray, truths: np.ndarray, void: np.ndarray | None = None) -> None:
        """Add an annotated frame.

        Args:
            labels: uint8 `[H, W]`, of `label_map`.
            truths: bool `[O, H, W]`, the true masks of `instances`.
            void: bool `[H, W]`: pixels that count neither way.
        """
        predictions = labels == np.arange(1, self.num_labels + 1, dtype=np.uint8)[:, None, None]
        self.sums += pairwise_j_and_f(predictions, truths, void)
        self.num_frames += 1
        self.last_label = max(self.last_label, int(labels.max()))

    def scores(self) -> list[JF]:
        """Return the true objects' scores under the best assignment, in their order."""
        # The benchmark counts objects up to the last label that occurs: higher labels, all empty,
        # are not candidates.
        candidates = max(self.last_label, len(self.instances))
        j, f = self.sums[:, :candidates] / self.num_frames  # [P, O] each
        predicted, true = linear_sum_assignment((j + f) / 2, maximize=True)
        by_object = sorted(zip(true, predicted, strict=True))
        return [(float(j[p, o]), float(f[p, o])) for o, p in by_object]


def _sizes(masks: np.ndarray | list[np.ndarray]) -> np.ndarray:
    return np.array([np.count_nonzero(mask) for mask in masks], np.int64)


def _counts_of_pairs(
    first: np.ndarray | list[np.ndarray], second: np.ndarray | list[np.ndarray]
) -> np.ndarray:
    """Count pixels in both masks of each pair: bool `[P, H, W]`, `[O, H, W]` -> int64 `[P, O]`."""
    counts = [[np.count_nonzero(one & other) for other in second] for one in first]
    return np.array(counts, np.int64).reshape(len(first), len(second))
