"""Masks as COCO's run lengths: encoding, checking those of a file, and their overlap."""

import re
from collections.abc import Sequence
from typing import Any

import cv2
import numpy as np
from numpy.typing import ArrayLike
from pycocotools import mask as coco_mask

from losh.core.runtime.limits import LONGEST_SIDE, MAX_PIXELS

Rle = dict[str, Any]
"""COCO compressed run-length code: {"size": [H, W], "counts": str}."""
Box = tuple[float, float, float, float]
"""Left, top, right and bottom in pixels."""
Window = tuple[int, int, int, int]
"""A box of whole pixels, to which a frame is cropped."""
Areas = tuple[int, int]
"""Pixels in both masks (intersection), and in either (union)."""


def encode_mask(mask: np.ndarray) -> Rle:
    """Encode a mask, bool [H, W]."""
    mask = np.asarray(mask)
    if mask.dtype == bool and mask.flags.c_contiguous and mask.size:
        mask = cv2.transpose(mask.view(np.uint8)).T  # COCO runs down the columns; NumPy is slower
    return _as_text(coco_mask.encode(np.asfortranarray(mask, np.uint8)))


def encode(mask: np.ndarray) -> Rle | None:
    """Encode a mask, bool [H, W]; None if it is empty."""
    return encode_mask(mask) if mask.any() else None


def decode(mask: Rle) -> np.ndarray:
    """Decode a mask to bool [H, W]."""
    return cv2.transpose(coco_mask.decode(mask).T).view(bool)


def encode_runs(runs: list[int], size: Sequence[int]) -> Rle:
    """Encode the lengths of runs that fill a frame of `size` = (height, width), 0 first."""
    return _as_text(coco_mask.frPyObjects({"size": [*size], "counts": runs}, *size))


def runs_of(counts: str | bytes) -> np.ndarray:
    """Return the lengths of the runs, which pycocotools keeps to itself.

    A signed number takes five bits of each letter, the lowest first, and the sixth bit says that it
    goes on. From the fourth on, each is the difference to the run before the last.
    """
    data = counts.encode() if isinstance(counts, str) else counts
    letters = np.frombuffer(data, np.uint8).astype(np.int64) - 48
    lasts = np.flatnonzero(letters & 32 == 0)
    lengths = np.diff(lasts, prepend=-1)
    firsts = lasts + 1 - lengths
    shifts = 5 * (np.arange(len(letters)) - np.repeat(firsts, lengths))
    runs = np.add.reduceat((letters & 31) << shifts, firsts)
    runs -= (letters[lasts] & 16) << (5 * lengths - 4)
    for first in 1, 2:
        runs[first::2] = np.cumsum(runs[first::2])
    return runs


def draw_polygons(polygons: list[Any], size: tuple[int, int]) -> Rle:
    """Fill polygons of x, y in px, flat or in pairs, as COCO does; two points fill nothing."""
    flat = [np.ravel(points).tolist() for points in polygons if np.size(points) > 4]
    return union(coco_mask.frPyObjects(flat or [[0] * 6], *size))


def size_fault(height: int, width: int) -> str:
    """Say why a mask of this size is not drawn; empty if it is within the limits."""
    if max(height, width) < LONGEST_SIDE and height * width <= MAX_PIXELS:
        return ""
    limit = f"{MAX_PIXELS // 10**6} megapixels and {LONGEST_SIDE - 1:,} a side"
    return f"is {width} x {height} pixels; the limit is {limit}"


def _checked_runs(code: Any) -> list[int]:
    """Return a code's runs. With faulty ones, pycocotools corrupts memory or returns garbage."""
    size = code.get("size") if isinstance(code, dict) else None
    if not (
        isinstance(size, list)
        and len(size) == 2
        and all(type(side) is int and side > 0 for side in size)
        and isinstance(code.get("counts"), str | list)
    ):
        raise ValueError('is not {"size": [H, W], "counts": ...} of COCO')
    if fault := size_fault(*size):
        raise ValueError(fault)
    (height, width), runs = size, code["counts"]
    if isinstance(runs, str):
        runs = runs_of(runs).tolist() if re.fullmatch(r"([P-o]{0,6}[0-O])+", runs) else []
    elif all(type(n) in (int, float) and n >= 0 and n % 1 == 0 for n in runs):
        runs = [*map(int, runs)]  # some tools write 12.0
    else:
        raise ValueError("has run lengths that are not whole numbers")
    if sum(runs) != height * width or min(runs) < 0:
        raise ValueError(f"has run lengths that do not fill {height} x {width}")
    return runs


def checked_code(code: Any) -> Rle:
    """Return a code as `encode_mask(mask_of_code(code))` does, without drawing the whole frame."""
    runs = _checked_runs(code)
    encoded = encode_runs(runs, code["size"])
    return encode_mask(decode(encoded)) if 0 in runs[1:] else encoded


def mask_of_code(code: Any) -> np.ndarray:
    """Return a run-length code {"size": [H, W], "counts": text or list of lengths}, bool [H, W].

    Raises:
        ValueError: it is not such a code, or its runs do not fill the size.
    """
    return decode(encode_runs(_checked_runs(code), code["size"]))


def union(masks: Sequence[Rle]) -> Rle:
    """Return the union of one or more masks of one size."""
    return _as_text(coco_mask.merge(list(masks)))


def area(mask: Rle) -> int:
    """Return a mask's number of pixels."""
    return int(coco_mask.area(mask))


def box_of(mask: Rle) -> Box:
    """Return the box around a mask."""
    left, top, width, height = coco_mask.toBbox(mask).tolist()
    return left, top, left + width, top + height


def box_iou(a: Box, b: Box) -> float:
    """Return the IoU of two boxes in any one unit; for one pair, this is faster than arrays."""
    both = max(a[0], b[0]), max(a[1], b[1]), min(a[2], b[2]), min(a[3], b[3])
    shared, first, second = (max(x[2] - x[0], 0) * max(x[3] - x[1], 0) for x in (both, a, b))
    return shared / (first + second - shared) if shared else 0.0


def box_within(box: Box, other: Box) -> float:
    """Return the share of a box that lies in another."""
    left, top = max(box[0], other[0]), max(box[1], other[1])
    return box_iou(box, (left, top, min(box[2], other[2]), min(box[3], other[3])))


def areas_of(prediction: np.ndarray, truth: np.ndarray) -> Areas:
    """Return intersection and union of two masks, bool `[H, W]`."""
    return int(np.count_nonzero(prediction & truth)), int(np.count_nonzero(prediction | truth))


def encoded_areas(prediction: Rle | None, truth: Rle) -> Areas:
    """Return the `areas_of` two encoded masks; None is an empty one."""
    if prediction is None:
        return 0, area(truth)
    both = area(coco_mask.merge([prediction, truth], intersect=True))
    return both, area(prediction) + area(truth) - both


def iou(intersection: ArrayLike, union: ArrayLike) -> np.ndarray:
    """Return intersection over union as float64; 1 where the union is empty.

    The published A2D evaluation adds 1e-6 to both, which gives 1 there too. We do not add it: it
    lifts an IoU of exactly one half over the threshold for masks of a few pixels, and changes
    nothing else by more than 1e-6.
    """
    intersection, union = np.asarray(intersection, np.float64), np.asarray(union, np.float64)
    return np.where(union > 0, intersection / np.maximum(union, 1), 1.0)


def mask_iou(mask: Rle | None, other: Rle | None) -> float:
    """Return the `iou` of two encoded masks; None is an empty one."""
    filled = [one for one in (mask, other) if one and area(one)]
    if len(filled) < 2:
        return float(not filled)
    return float(coco_mask.iou([mask], [other], [0])[0, 0])


def share_within(mask: Rle, other: Rle) -> float:
    """Return the share of a mask's pixels that the other has too."""
    return float(coco_mask.iou([mask], [other], [1])[0, 0])


def _as_text(code: Rle) -> Rle:
    return {"size": code["size"], "counts": code["counts"].decode()}
