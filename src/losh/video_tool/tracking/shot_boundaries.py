"""Measure how a video changes. A cut is a change that no motion explains, and that stands alone."""

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

import cv2
import numpy as np

from losh.core.media.resizing import warp
from losh.core.media.videos import Video, measures_of

SIZE = (128, 72)
"""Width and height at which frames are compared."""
LEAST = 3.0
"""Mean difference in levels of 255 below which a change is no cut."""
SUDDEN = 2.5
"""How many times a cut exceeds the changes around it."""
NEAR, FAR = 2, 12
"""A cut exceeds all changes within NEAR frames, unlike a flash. It exceeds all but one within FAR
frames, unlike the steps of a video that repeats its frames."""
CHANGED, NEW = 16, 48
"""Levels of 255 by which a pixel differs if it has changed, and if it shows something else."""


class Change(NamedTuple):
    """How a frame differs from the one before."""

    moved: float
    """Share of the pixels that have changed."""
    new: float
    """Share of the pixels that show something else, after flow and exposure are allowed for."""
    unexplained: float
    """The mean difference that those leave, in levels of 255."""


class ChangeMeter:
    """Measures the changes of frames that are given in order."""

    def __init__(self) -> None:
        self.changes: list[Change] = []
        self._last: np.ndarray | None = None
        self._estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
        self._estimator.setFinestScale(1)

    def add(self, image: np.ndarray) -> None:
        """Take the next frame, uint8 [H, W, 3] RGB."""
        small = cv2.resize(image, SIZE, interpolation=cv2.INTER_AREA)
        if self._last is not None:
            self.changes.append(_change(self._estimator, self._last, small))
        self._last = small

    def store_in(self, video: Video) -> None:
        """Keep the changes for `measure_changes`, if all of the video's frames were given."""
        if len(self.changes) + 1 == video.count:
            measures_of(video)[Change] = self.changes


def measure_changes(video: Video) -> list[Change]:
    """Return the change from each frame to the next; see `measures_of`."""
    if Change in measures_of(video):
        return measures_of(video)[Change]
    meter = ChangeMeter()
    for frame in video.frames():
        meter.add(frame.image)
    meter.store_in(video)
    return meter.changes


def find_shots(video: Video, changes: Sequence[Change] | None = None) -> list[range]:
    """Return the frames of each shot, in order. Fades and dissolves are not found."""
    levels = [one.unexplained for one in changes or measure_changes(video)]
    cuts = [i + 1 for i in range(len(levels)) if _is_cut(levels, i)]
    return [range(*ends) for ends in pairwise([0, *cuts, video.count])]


def _change(estimator: cv2.DISOpticalFlow, first: np.ndarray, second: np.ndarray) -> Change:
    lit = cv2.convertScaleAbs(first, alpha=np.clip(second.mean() / (first.mean() + 1e-6), 0.5, 2))
    source, target = (cv2.cvtColor(one, cv2.COLOR_RGB2GRAY) for one in (lit, second))
    moved = warp(lit, estimator.calc(target, source, np.zeros((*target.shape, 2), np.float32)))
    differences = np.array([cv2.absdiff(one, second) for one in (first, lit, moved)])
    largest = np.moveaxis(differences, 3, 0).copy().max(0)  # NumPy is slow along a short last axis
    return Change(
        float((largest[0] > CHANGED).mean()),
        float((largest.min(0) > NEW).mean()),
        float(differences.mean((1, 2, 3)).min()),
    )


def _is_cut(changes: Sequence[float], i: int) -> bool:
    def around(radius: int) -> list[float]:
        return sorted([*changes[max(i - radius, 0) : i], *changes[i + 1 : i + 1 + radius]])

    nearby = around(NEAR) + around(FAR)[:-1]
    return bool(nearby) and changes[i] > max(LEAST, SUDDEN * max(nearby))
