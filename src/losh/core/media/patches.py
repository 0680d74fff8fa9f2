"""Masks within their boxes: the work for an object grows with its size, not with the frame's."""

from dataclasses import dataclass
from typing import Any

import numpy as np
from scipy.ndimage import find_objects

from losh.core.media.masks import Rle, box_of, encode_runs, runs_of


@dataclass(frozen=True)
class Patch:
    """A mask that is empty outside of a box."""

    box: tuple[slice, slice]
    """Its rows and columns, so that `picture[box][pixels]` lies under the mask."""
    pixels: np.ndarray
    """bool [h, w] of the box."""

    @classmethod
    def decode(cls, mask: Rle) -> Patch:
        """Decode a mask within the box around it; an empty one has no pixels."""
        left, top, right, bottom = map(int, box_of(mask))
        pixels = sampled(mask, np.arange(top, bottom), np.arange(left, right))
        return cls((slice(top, bottom), slice(left, right)), pixels)

    def encode(self, size: tuple[int, ...]) -> Rle:
        """Return what `encode_mask` does for the whole frame, of `size` = (height, width)."""
        height, width = size
        columns, rows = np.nonzero(np.diff(self.pixels.T, axis=1, prepend=False, append=False))
        edges = (columns + self.box[1].start) * height + rows + self.box[0].start
        edges, times = np.unique(edges, return_counts=True)  # a run may go on in the next column
        edges = edges[(times == 1) & (edges < height * width)]
        runs = np.diff(edges, prepend=0, append=height * width).tolist()
        return encode_runs(runs, size)


def patches_of(labels: np.ndarray) -> dict[int, Patch]:
    """Return the objects of a label image, whole numbers [H, W] with 0 outside, by their number."""
    numbers, ranks = np.arange(int(labels.max(initial=0)) + 1 if _is_dense(labels) else 0), labels
    if not len(numbers):  # `find_objects` keeps a box for every number up to the largest
        numbers = np.r_[0, np.unique(labels[labels != 0])]
        ranks = np.where(labels != 0, np.searchsorted(numbers[1:], labels) + 1, 0)
    return {
        int(numbers[rank]): Patch(box, ranks[box] == rank)
        for rank, box in enumerate(find_objects(ranks), 1)
        if box
    }


def label_map(probabilities: Any) -> Any:
    """Put all objects into one label map; of an array, or of a tensor on its device.

    As published, probabilities under 0.5 are no object's, and each pixel takes the largest.

    Args:
        probabilities: float `[P, ..., H, W]`, of P objects, in the order of their labels.

    Returns:
        int64 `[..., H, W]`: 0 background, p + 1 for object p; of equal ones the first object's.
    """
    return (probabilities.argmax(0) + 1) * (probabilities >= 0.5).any(0)


def encode_labels(labels: np.ndarray) -> dict[int, Rle]:
    """Encode each object of a label image; see `patches_of`."""
    return {number: one.encode(labels.shape) for number, one in patches_of(labels).items()}


def sampled(mask: Rle, rows: np.ndarray, columns: np.ndarray) -> np.ndarray:
    """Return an encoded mask at each (row, column): bool [R, C]."""
    places = columns[:, None] * mask["size"][0] + rows
    ends = np.cumsum(runs_of(mask["counts"]))
    return np.ascontiguousarray((np.searchsorted(ends, places, "right") & 1).astype(bool).T)


def _is_dense(labels: np.ndarray) -> bool:
    return bool(labels.min(initial=0) >= 0 and labels.max(initial=0) < 2**16)
