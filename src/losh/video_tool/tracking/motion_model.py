"""A constant-velocity motion model, and a gate on colour histograms after an absence (ours)."""

from collections import deque
from collections.abc import Mapping, Sequence

import cv2
import numpy as np

from losh.core.media.masks import Box, Rle, box_iou, box_of, decode, share_within, union
from losh.video_tool.tracking.image_operations import colour_histogram, contains, window_around
from losh.video_tool.tracking.thresholds import DISTRACTOR_SHARE, REAPPEAR_SIMILARITY

HORIZON = 8
"""Frames for which an object is expected to keep its velocity."""
WIDENING = 0.02
"""Share of the frame by which the search for a lost object widens in each frame."""

Distractors = Mapping[int, Sequence[Rle]]
"""By key frame, the masks of others of an object's class."""


class MotionModel:
    """An object's last box, its velocity, and its first and recent colours."""

    def __init__(self, t: int, image: np.ndarray, mask: Rle, distractors: Distractors) -> None:
        self.distractors, self.has_reappeared = distractors, False
        self.t, self.side, self.is_lost = t, max(mask["size"]), False
        self.box, self.velocity = np.array(box_of(mask)), np.zeros(4)
        self.first = colour_histogram(image, mask)
        self.recent: deque[np.ndarray] = deque(maxlen=16)

    def add(self, t: int, image: np.ndarray, mask: Rle) -> None:
        """Note the object's mask in frame `t`, uint8 [H, W, 3] RGB."""
        box = np.array(box_of(mask))
        shift = (box - self.box).reshape(2, 2).mean(0) / max(abs(t - self.t), 1)
        self.velocity = (self.velocity + np.tile(shift, 2)) / 2
        self.has_reappeared |= not self._is_continuous(t, mask)
        self.t, self.is_lost, self.box = t, False, box
        self.recent.append(colour_histogram(image, mask))

    def _expected(self, t: int) -> np.ndarray:
        return self.box + self.velocity * min(abs(t - self.t), HORIZON)

    def search_region(self, t: int) -> Box:
        """Return the part of frame `t` in which the object may be; it is not clipped."""
        uncertainty = WIDENING * self.side * abs(t - self.t) * self.is_lost
        left, top = np.minimum(self.box, self._expected(t))[:2] - uncertainty
        right, bottom = np.maximum(self.box, self._expected(t))[2:] + uncertainty
        return left, top, right, bottom

    def predicted_iou(self, t: int, mask: Rle) -> float:
        """Return the IoU of a mask's box and that expected in frame `t`; less if it is lost."""
        return box_iou(tuple(self._expected(t)), box_of(mask)) / (3 if self.is_lost else 1)

    def admits(self, t: int, image: np.ndarray, mask: Rle) -> bool:
        """Whether a mask can be the object.

        It must go on from the last one. Or else it must have the object's colours, and not be
        where the key frames around it show a distractor.
        """
        if self._is_continuous(t, mask):
            near = [key for key in self.distractors if self.has_reappeared and abs(key - t) <= 2]
            return not self._is_distractor(mask, near)
        before = max((key for key in self.distractors if key <= t), default=t)
        after = min((key for key in self.distractors if key >= t), default=t)
        similarity = np.array([self.first, *self.recent]) @ colour_histogram(image, mask)
        return similarity.max() > REAPPEAR_SIMILARITY and not self._is_distractor(
            mask, [before, after]
        )

    def outliers(self, t: int, mask: Rle) -> np.ndarray | None:
        """Return the components of a mask far from the object, if others are near: bool [H, W]."""
        # A part that comes out from behind something, such as legs under a table, is nearer.
        around = np.tile(1.5 * (self.box[2:] - self.box[:2]), 2) * (-1, -1, 1, 1)
        near_by = tuple(self.search_region(t) + around)
        left, top, right, bottom = window = window_around([near_by], mask["size"], 0)
        if contains(window, box_of(mask)):
            return None
        pieces = cv2.connectedComponents(decode(mask).astype(np.uint8, order="C"))[1]
        near = np.union1d(pieces[top:bottom, left:right], [0])
        return ~np.isin(pieces, near) if len(near) > 1 else None

    def is_expected(self, t: int, image: np.ndarray, mask: Rle) -> bool:
        """Whether a mask is admitted as it is."""
        outliers = self.outliers(t, mask)
        return (outliers is None or not outliers.any()) and self.admits(t, image, mask)

    def _is_continuous(self, t: int, mask: Rle) -> bool:
        return not self.is_lost and box_iou(self.search_region(t), box_of(mask)) > 0

    def _is_distractor(self, mask: Rle, keys: Sequence[int]) -> bool:
        """Whether a mask lies on distractors in all these key frames that show any."""
        shown = [self.distractors[key] for key in keys if key in self.distractors]
        return bool(shown) and all(
            share_within(mask, union(masks)) > DISTRACTOR_SHARE for masks in shown
        )
