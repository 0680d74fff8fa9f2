"""What tracking does to pictures without a network: cut a window, estimate flow."""

import cv2
import numpy as np


def cut_square(picture: np.ndarray, window: tuple[int, int, int, int], side: int) -> np.ndarray:
    """Resize a window (left, top, right, bottom) of a picture [H, W, ...] to [side, side, ...]."""
    left, top, right, bottom = window
    method = cv2.INTER_AREA if min(right - left, bottom - top) > side else cv2.INTER_LINEAR
    return cv2.resize(picture[top:bottom, left:right], (side, side), interpolation=method)


def quick_flow(first: np.ndarray, second: np.ndarray) -> np.ndarray:
    """Return DIS optical flow between grey pictures: float32 [H, W, 2], right and down in px."""
    estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    return estimator.calc(first, second, np.zeros((*first.shape, 2), np.float32))
