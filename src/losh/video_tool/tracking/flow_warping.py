"""Warp masks to nearby frames along optical flow, which costs far less than SAM 2 (ours)."""

from collections.abc import Mapping
from dataclasses import dataclass

import cv2
import numpy as np
import torch

from losh.core.media.masks import Rle, Window, areas_of, decode, iou
from losh.core.media.resizing import warp
from losh.video_tool.pretrained.sam2 import paste
from losh.video_tool.tracking.image_operations import crop_and_resize, dis_flow

SIDE = 448
"""Of the square to which a window is resized, by default."""
MAX_WARP_ERROR = 0.3
"""Error up to which a warped mask is used. On DAVIS, J&F falls quickly beyond it."""
NOISE = 5.0
"""Grey levels that count as contrast in an object of one colour."""


@dataclass(frozen=True)
class WarpedMask:
    """An object's mask in a window of another frame."""

    soft: np.ndarray
    """float32 [side, side], 0 to 1."""
    error: float
    """Mean grey difference that the flow leaves on the object, as a share of its contrast."""


class SkippedFrame:
    """A frame that SAM 2 need not see, if flow explains how all objects got there.

    Args:
        image, tracked: this frame and the last tracked one, uint8 [H, W, 3] RGB.
        masks: of the objects in `tracked`.
    """

    def __init__(
        self,
        image: np.ndarray,
        tracked: np.ndarray,
        masks: Mapping[int, Rle],
        window: Window,
        side: int,
    ) -> None:
        self.window, self.size = window, (image.shape[0], image.shape[1])
        self.grey = _grey(image, window, side)
        self.before = _warp_masks(tracked, masks, self.grey, window)
        self.is_explained = all(one.error <= MAX_WARP_ERROR for one in self.before.values())

    def blend(
        self, tracked: np.ndarray, masks: Mapping[int, Rle]
    ) -> dict[int, tuple[Rle | None, float]]:
        """Blend in the masks of the next tracked frame; the better explained side counts more.

        Each mask comes with the IoU of its two sides, which is 0 if the object is lost there.
        """
        after, blended = _warp_masks(tracked, masks, self.grey, self.window), {}
        for i, one in self.before.items():
            sides = one, after.get(i, one)
            votes = sum((side.soft - 0.5) / (side.error + 0.01) ** 2 for side in sides)
            agreement = iou(*areas_of(one.soft > 0.5, sides[1].soft > 0.5)) * (i in after)
            blended[i] = paste(torch.as_tensor(votes), self.window, self.size), float(agreement)
        return blended


def _warp_masks(
    image: np.ndarray, masks: Mapping[int, Rle], target: np.ndarray, window: Window
) -> dict[int, WarpedMask]:
    source = _grey(image, window, len(target))
    flow = dis_flow(target, source)
    difference, warped = cv2.absdiff(warp(source, flow), target), {}
    for i, mask in masks.items():
        sharp = crop_and_resize(decode(mask).astype(np.float32), window, len(target))
        # Soft edges, so that two sides blend to an outline between theirs.
        old = cv2.GaussianBlur(sharp, (0, 0), 1.5)
        new = warp(old, flow)
        where, error = np.maximum(old, new) > 0.5, float("inf")
        if new.max() > 0.5:
            error = float(difference[where].mean() / (source[where].std() + NOISE))
        warped[i] = WarpedMask(new, error)
    return warped


def _grey(image: np.ndarray, window: Window, side: int) -> np.ndarray:
    return cv2.cvtColor(crop_and_resize(image, window, side), cv2.COLOR_RGB2GRAY)
