"""Where a followed object has been, and so where to look for it (ours)."""

import numpy as np

from losh.core.media.masks import Box, Rle, box_of

HORIZON = 8
"""Frames for which an object is expected to keep its velocity."""
WIDENING = 0.03
"""Share of the frame by which the search for a lost object widens in each frame."""


class Trail:
    """An object's last box and its velocity."""

    def __init__(self) -> None:
        self.t, self.side, self.is_lost = -1, 0, False
        self.box, self.velocity = np.zeros(4), np.zeros(4)

    def add(self, t: int, mask: Rle) -> None:
        """Note the object's mask in frame `t`."""
        box = np.array(box_of(mask))
        if self.t >= 0 and not self.is_lost:
            shift = (box - self.box).reshape(2, 2).mean(0) / abs(t - self.t)
            self.velocity = (self.velocity + np.tile(shift, 2)) / 2
        self.t, self.side, self.is_lost, self.box = t, max(mask["size"]), False, box

    def reach(self, t: int) -> Box:
        """Return the part of frame `t` in which the object may be; it is not clipped."""
        gap = abs(t - self.t)
        moved = self.box + self.velocity * min(gap, HORIZON)
        doubt = WIDENING * self.side * gap * self.is_lost
        left, top = np.minimum(self.box, moved)[:2] - doubt
        right, bottom = np.maximum(self.box, moved)[2:] + doubt
        return left, top, right, bottom
