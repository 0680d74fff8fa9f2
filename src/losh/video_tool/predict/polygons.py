"""A mask as one polygon."""

import cv2
import numpy as np

from losh.core.media.masks import draw_polygons, encode_mask, mask_iou

MAX_OUTLINES = 100
"""Pieces and holes of one polygon, the longest ones (our choice): joining takes quadratic time."""
FAITHFUL = 0.98
"""The IoU with its mask that a polygon of fewer corners must keep (our choice)."""


def coco_polygon(mask: np.ndarray) -> list[float]:
    """Return x, y, x, y, ... around a mask, bool [H, W], with few corners for a person to drag.

    COCO's coordinates are those of the pixels' edges, so its bridges cover no pixel.
    """
    left, top, width, height = cv2.boundingRect(mask.astype(np.uint8))
    doubled = mask[top : top + height, left : left + width].repeat(2, 0).repeat(2, 1)
    exact, code = (polygon_of(doubled) + 1) // 2 + (left, top), encode_mask(mask)
    for slack in (1.0, 0.7, 0.0):  # px
        points = cv2.approxPolyDP(exact.astype(np.int32), slack, True)
        if mask_iou(draw_polygons([points], (mask.shape[0], mask.shape[1])), code) >= FAITHFUL:
            return points.ravel().tolist()
    return exact.ravel().tolist()


def polygon_of(mask: np.ndarray) -> np.ndarray:
    """Return one outline around a mask that is not empty: int32 [n, 2] of x, y, n >= 3.

    Holes and pieces are joined to it by the shortest bridges, each walked there and back. A bridge
    to a hole lies within the mask, so the hole survives; one between pieces adds a line of pixels.
    """
    from scipy.spatial import KDTree  # slow to import

    found, _ = cv2.findContours(mask.astype(np.uint8), cv2.RETR_LIST, cv2.CHAIN_APPROX_NONE)
    lines = sorted((line[:, 0] for line in found), key=len, reverse=True)[:MAX_OUTLINES]
    points = np.concatenate(lines)
    owner = np.repeat(np.arange(len(lines)), [len(line) for line in lines])
    outline, last = lines[0], 0
    # Prim's algorithm: for each point still apart, the nearest point of the outline.
    apart, gap, nearest = owner != 0, np.full(len(points), np.inf), np.zeros_like(points)
    while apart.any():
        rest = np.flatnonzero(apart)
        distances, places = KDTree(lines[last]).query(points[rest])
        closer = distances < gap[rest]
        gap[rest[closer]], nearest[rest[closer]] = distances[closer], lines[last][places[closer]]
        best = rest[gap[rest].argmin()]
        last = int(owner[best])
        apart &= owner != last
        loop = np.roll(lines[last], (owner == last).argmax() - best, axis=0)
        at = (outline == nearest[best]).all(1).argmax()
        outline = np.concatenate([outline[: at + 1], loop, loop[:1], outline[at:]])
    steps = outline - np.roll(outline, 1, axis=0)
    corners = outline[(steps != np.roll(steps, -1, axis=0)).any(1)]
    return np.resize(corners if len(corners) else outline, (max(3, len(corners)), 2))
