"""Read a frame at a scale that keeps small objects visible, in overlapping tiles (ours).

A scale is pixels of the network's input per pixel of the frame. None stands for the whole frame,
resized to the input.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import product

import numpy as np

from losh.core.media.resizing import InputSize

OVERLAP = 64
"""Least pixels of the input that neighbouring tiles share, and at most a quarter of a tile."""
TOLERANCE = 1.25
"""Factor within which two scales, or the sides of two tiles, count as the same."""
_MOST_ENLARGED = 3
"""No larger scale is tried for a frame that is smaller than those of the training."""
GRID, SIDE_GRID = 4, 32
"""Tiles begin at multiples of the first, a cell of the masks. Their sides are multiples of the
second, which the network pads to."""


@dataclass(frozen=True)
class Tiling:
    """Tiles of one size that cover a resized frame; all in pixels, as (height, width)."""

    size: tuple[int, int]
    """Of the resized frame."""
    tile: tuple[int, int]
    corners: tuple[tuple[int, int], ...] = ((0, 0),)
    """Top and left of each tile, row by row."""

    @classmethod
    def of(cls, frame: tuple[int, ...], usual: InputSize, scale: float | None) -> Tiling:
        """Lay the fewest tiles of about the `usual` short side over a frame at a scale."""
        if scale is None:
            size = usual.size_of(*frame[:2])
            return cls(size, size)
        height, width = (max(GRID * round(side * scale / GRID), SIDE_GRID) for side in frame[:2])
        largest = max(int(TOLERANCE * usual.short_side) // SIDE_GRID, 1) * SIDE_GRID
        if min(height, width) <= largest and max(height, width) <= usual.long_side:
            return cls((height, width), (height, width))
        (rows, tops), (columns, lefts) = (_along(side, largest) for side in (height, width))
        return cls((height, width), (rows, columns), tuple(product(tops, lefts)))

    def __len__(self) -> int:
        return len(self.corners)

    def box(self, index: int, stride: int = 1) -> tuple[slice, slice]:
        """Return the rows and columns of a tile, in cells of `stride` pixels."""
        (top, left), (height, width) = self.corners[index], self.tile
        rows = slice(top // stride, (top + height) // stride)
        return rows, slice(left // stride, (left + width) // stride)

    def cut(self, frame: np.ndarray, usual: InputSize, indices: Iterable[int] = ()) -> np.ndarray:
        """Return some tiles, or all, of a frame: uint8 [H, W, 3] -> [n, h, w, 3]."""
        resized = usual.resize(frame, self.size)
        return np.stack([resized[self.box(i)] for i in indices or range(len(self))])

    def blend(self, maps: np.ndarray, stride: int) -> np.ndarray:
        """Join the tiles' maps, [n, h, w] with any padding, to [H / stride, W / stride].

        A tile counts less towards its edge, where it sees only a part of an object.
        """
        height, width = (side // stride for side in self.tile)
        down, across = (np.minimum(np.arange(n), np.arange(n)[::-1]) + 0.5 for n in (height, width))
        weights = np.outer(down**2, across**2).astype(np.float32)
        total, counted = np.zeros((2, *(side // stride for side in self.size)), np.float32)
        for index, one in enumerate(maps):
            total[self.box(index, stride)] += weights * one[:height, :width]
            counted[self.box(index, stride)] += weights
        return total / counted


def whole_scale(frame: tuple[int, ...], usual: InputSize) -> float:
    """Return the scale of a frame of (height, width) that is resized to the input as a whole."""
    return max(usual.size_of(*frame[:2])) / max(frame[:2])


def at_least(scale: float | None, frame: tuple[int, ...], usual: InputSize) -> float | None:
    """Return a scale, or None where the whole frame is about as large at the input, or larger."""
    return scale if scale and scale > TOLERANCE * whole_scale(frame, usual) else None


def _along(length: int, largest: int) -> tuple[int, list[int]]:
    """Return the side of the tiles along an axis, and where each begins."""
    if length <= largest:
        return length, [0]
    overlap = min(OVERLAP, largest // 4)
    count = math.ceil((length - overlap) / (largest - overlap))
    side = math.ceil((length + (count - 1) * overlap) / count / SIDE_GRID) * SIDE_GRID
    return side, [GRID * round(i * (length - side) / (count - 1) / GRID) for i in range(count)]


def likely_scales(
    trained: Sequence[tuple[int, int, float | None]], usual: InputSize, frame: tuple[int, int]
) -> list[float | None]:
    """Return the scales at which things in a frame of this size may be as large as in training.

    A frame of another size than the training's has two: for pixels of the same size, and for
    the same field of view. The more likely one comes first. `trained` is `Predictor.scales`.
    """
    if not trained:
        return [None]
    area = math.prod(frame)
    height, width, scale = min(trained, key=lambda x: abs(math.log(x[0] * x[1] / area)))
    if scale is None:
        wider = at_least(whole_scale((height, width), usual), frame, usual)
        return [None, wider] if wider else [None]
    same_view, whole = scale * math.sqrt(height * width / area), whole_scale(frame, usual)
    has_both = not _are_alike(scale, same_view) and same_view <= _MOST_ENLARGED
    scales = (scale, same_view) if has_both else (scale,)
    return [*dict.fromkeys(None if _are_alike(one, whole) else one for one in scales)]


def _are_alike(scale: float, other: float) -> bool:
    return 1 / TOLERANCE <= scale / other <= TOLERANCE
