"""Where a followed object has been and how it looked: where to look, and what to accept (ours)."""

from collections import deque

import numpy as np

from losh.core.media.masks import Box, Rle, box_iou, box_of
from losh.masking.tracking.pictures import colours_under

HORIZON = 8
"""Frames for which an object is expected to keep its velocity."""
WIDENING = 0.02
"""Share of the frame by which the search for a lost object widens in each frame."""
STRANGER = 0.8
"""Likeness of colours below which what appears after an absence is another object. It is lenient,
because an object that comes out from behind another shows only a part of itself."""


class Trail:
    """An object's last box, its velocity, and its first and recent colours."""

    def __init__(self, t: int, image: np.ndarray, mask: Rle) -> None:
        self.t, self.side, self.is_lost = t, max(mask["size"]), False
        self.box, self.velocity = np.array(box_of(mask)), np.zeros(4)
        self.first = colours_under(image, mask)
        self.recent: deque[np.ndarray] = deque(maxlen=16)

    def add(self, t: int, image: np.ndarray, mask: Rle) -> None:
        """Note the object's mask in frame `t`, uint8 [H, W, 3] RGB."""
        box = np.array(box_of(mask))
        shift = (box - self.box).reshape(2, 2).mean(0) / max(abs(t - self.t), 1)
        self.velocity = (self.velocity + np.tile(shift, 2)) / 2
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
        """Whether a mask can be the object: it goes on from the last one, or has its colours."""
        if not self.is_lost and box_iou(self.reach(t), box_of(mask)) > 0:
            return True
        return max(np.array([self.first, *self.recent]) @ colours_under(image, mask)) > STRANGER
