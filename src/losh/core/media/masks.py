"""Masks as COCO's run lengths, and the overlap of masks."""

from collections.abc import Sequence
from typing import Any

import cv2
import numpy as np
from numpy.typing import ArrayLike
from pycocotools import mask as coco_mask

Rle = dict[str, Any]
"""COCO compressed run-length code: {"size": [H, W], "counts": str}."""
Box = tuple[float, float, float, float]
"""Left, top, right and bottom in pixels."""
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
