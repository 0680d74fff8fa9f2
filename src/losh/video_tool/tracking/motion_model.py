"""Where a followed object has been and how it looked: where to look, and what to accept (ours)."""

from collections import deque
from collections.abc import Mapping, Sequence

import cv2
import numpy as np

from losh.core.media.masks import Box, Rle, box_iou, box_of, decode, share_within, union
from losh.video_tool.tracking.image_operations import colours_under, holds, window_around
from losh.video_tool.tracking.thresholds import ON_OTHERS, STRANGER

HORIZON = 8
"""Frames for which an object is expected to keep its velocity."""
WIDENING = 0.02
"""Share of the frame by which the search for a lost object widens in each frame."""

Rivals = Mapping[int, Sequence[Rle]]
"""By key frame, the masks of others of an object's class."""


class Trail:
    """An object's last box, its velocity, and its first and recent colours."""

    def __init__(self, t: int, image: np.ndarray, mask: Rle, rivals: Rivals) -> None:
        self.rivals, self.has_returned = rivals, False
        self.t, self.side, self.is_lost = t, max(mask["size"]), False
        self.box, self.velocity = np.array(box_of(mask)), np.zeros(4)
        self.first = colours_under(image, mask)
        self.recent: deque[np.ndarray] = deque(maxlen=16)

    def add(self, t: int, image: np.ndarray, mask: Rle) -> None:
        """Note the object's mask in frame `t`, uint8 [H, W, 3] RGB."""
        box = np.array(box_of(mask))
        shift = (box - self.box).reshape(2, 2).mean(0) / max(abs(t - self.t), 1)
        self.velocity = (self.velocity + np.tile(shift, 2)) / 2
        self.has_returned |= not self._goes_on(t, mask)
        self.t, self.is_lost, self.box = t, False, box
        self.recent.append(colours_under(image, mask))

    def _expected(self, t: int) -> np.ndarray:
        return self.box + self.velocity * min(abs(t - self.t), HORIZON)

    def reach(self, t: int) -> Box:
        """Return the part of frame `t` in which the object may be; it is not clipped."""
        doubt = WIDENING * self.side * abs(t - self.t) * self.is_lost
        left, top = np.minimum(self.box, self._expected(t))[:2] - doubt
        right, bottom = np.maximum(self.box, self._expected(t))[2:] + doubt
        return left, top, right, bottom

    def fit(self, t: int, mask: Rle) -> float:
        """Return the IoU of a mask's box and that expected in frame `t`; less if it is lost."""
        return box_iou(tuple(self._expected(t)), box_of(mask)) / (3 if self.is_lost else 1)

    def admits(self, t: int, image: np.ndarray, mask: Rle) -> bool:
        """Whether a mask can be the object.

        It must go on from the last one. Or else it must have the object's colours, and not be
        where the key frames around it show a look-alike.
        """
        if self._goes_on(t, mask):
            near = [key for key in self.rivals if self.has_returned and abs(key - t) <= 2]
            return not self._is_rival(mask, near)
        before = max((key for key in self.rivals if key <= t), default=t)
        after = min((key for key in self.rivals if key >= t), default=t)
        likeness = np.array([self.first, *self.recent]) @ colours_under(image, mask)
        return likeness.max() > STRANGER and not self._is_rival(mask, [before, after])

    def strays(self, t: int, mask: Rle) -> np.ndarray | None:
        """Return the pieces of a mask far from the object, if others are near: bool [H, W]."""
        # A part that comes out from behind something, such as legs under a table, is nearer.
        around = np.tile(1.5 * (self.box[2:] - self.box[:2]), 2) * (-1, -1, 1, 1)
        near_by = tuple(self.reach(t) + around)
        left, top, right, bottom = window = window_around([near_by], mask["size"], 0)
        if holds(window, box_of(mask)):
            return None
        pieces = cv2.connectedComponents(decode(mask).astype(np.uint8, order="C"))[1]
        near = np.union1d(pieces[top:bottom, left:right], [0])
        return ~np.isin(pieces, near) if len(near) > 1 else None

    def is_expected(self, t: int, image: np.ndarray, mask: Rle) -> bool:
        """Whether a mask is admitted as it is."""
        strays = self.strays(t, mask)
        return (strays is None or not strays.any()) and self.admits(t, image, mask)

    def _goes_on(self, t: int, mask: Rle) -> bool:
        return not self.is_lost and box_iou(self.reach(t), box_of(mask)) > 0

    def _is_rival(self, mask: Rle, keys: Sequence[int]) -> bool:
        """Whether a mask lies on look-alikes in all these key frames that show any."""
        shown = [self.rivals[key] for key in keys if key in self.rivals]
        return bool(shown) and all(share_within(mask, union(masks)) > ON_OTHERS for masks in shown)
