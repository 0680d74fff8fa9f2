"""What tracking does to pictures without a network: crops, flow and colour histograms."""

from collections.abc import Sequence

import cv2
import numpy as np

from losh.core.media.masks import Box, Rle, Window, box_of, decode
from losh.core.media.videos import Size


def window_around(boxes: Sequence[Box | None], size: Size, margin: float) -> Window:
    """Return the window that holds the boxes; the whole frame if one is unknown.

    Args:
        margin: on every side, as a share of the frame's longer side.
    """
    if None in boxes:
        return 0, 0, size[1], size[0]
    corners, around, limits = np.array(boxes), margin * max(size), np.array(size[::-1])
    left, top = np.clip(corners[:, :2].min(0) - around, 0, limits - 1).astype(int)
    right, bottom = np.clip(np.ceil(corners[:, 2:].max(0) + around), (left + 1, top + 1), limits)
    return int(left), int(top), int(right), int(bottom)


def contains(window: Window, box: Box) -> bool:
    """Whether a box lies within a window."""
    return bool((np.subtract(box, window) * (1, 1, -1, -1) >= 0).all())


def reaches_edge(box: Box, window: Window, size: Size) -> bool:
    """Whether a box comes to an edge of a window that is no edge of the frame, or passes it."""
    outward = np.array([-1, -1, 1, 1])
    is_inner = np.not_equal(window, (0, 0, size[1], size[0]))
    slack = np.tile(np.subtract(window[2:], window[:2]), 2) / 64  # a cell or two of SAM 2's mask
    return bool((is_inner & (np.subtract(box, window) * outward > -slack)).any())


def colour_histogram(image: np.ndarray, mask: Rle) -> np.ndarray:
    """Return the square root of the colour histogram under a mask: a unit vector."""
    left, top, right, bottom = map(int, box_of(mask))
    box, pixels = np.s_[top : bottom + 1, left : right + 1], decode(mask).view(np.uint8)
    counts = cv2.calcHist([image[box]], [0, 1, 2], pixels[box], [8] * 3, [0, 256] * 3).ravel()
    return np.sqrt(counts / counts.sum())


def fill_holes(pixels: np.ndarray) -> np.ndarray:
    """Return a mask, bool [H, W], with all that it encloses."""
    solid = pixels.astype(np.uint8, order="C")
    outlines, _ = cv2.findContours(solid, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_SIMPLE)
    return cv2.drawContours(solid, outlines, -1, 1, cv2.FILLED).view(bool)


def crop_and_resize(picture: np.ndarray, window: Window, side: int) -> np.ndarray:
    """Resize a window (left, top, right, bottom) of a picture [H, W, ...] to [side, side, ...]."""
    left, top, right, bottom = window
    method = cv2.INTER_AREA if min(right - left, bottom - top) > side else cv2.INTER_LINEAR
    return cv2.resize(picture[top:bottom, left:right], (side, side), interpolation=method)


def dis_flow(first: np.ndarray, second: np.ndarray) -> np.ndarray:
    """Return DIS optical flow between grey pictures: float32 [H, W, 2], right and down in px."""
    estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    return estimator.calc(first, second, np.zeros((*first.shape, 2), np.float32))
