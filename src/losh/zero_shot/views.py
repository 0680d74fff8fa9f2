"""Views: an object's regions in key frames, and which of them show the same object."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import dist, log

import cv2
import numpy as np
from scipy.optimize import linear_sum_assignment

from losh.zero_shot.candidates import Rle, box_of, decode
from losh.zero_shot.key_frames import FLOW_SIZE, KeyFrame

LINKED = 0.5
"""Affinity from which two views may show one object."""
ALIKE, RECOGNISED = 0.82, 0.92
"""Likeness that an object keeps from one key frame to the next, and that identifies it after an
absence."""


@dataclass(frozen=True, eq=False)
class View:
    """A region of a key frame."""

    frame: int
    mask: Rle
    confidence: float
    """That it is of the subject's kind, above 0 and up to 1."""
    area: float
    """Share of the frame."""
    centre: tuple[float, float]
    """x and y, 0 to 1."""
    is_cut: bool
    """Whether it touches an edge of the frame."""
    speed: float
    """Mean over its pixels, in the units of `KeyFrame.motion`."""
    rightward: float
    colours: np.ndarray
    """Square root of its colour histogram: a unit vector."""

    @property
    def clarity(self) -> float:
        """High where the object is sure, large and whole; a logarithm."""
        return 2 * log(self.confidence) + 0.5 * log(self.area) - 0.5 * self.is_cut

    def likeness(self, other: "View") -> float:
        """Return the Bhattacharyya coefficient of the two views' colours, 0 to 1."""
        return float(self.colours @ other.colours)


def view_of(t: int, frame: KeyFrame, mask: Rle, confidence: float) -> View:
    """Measure a region of key frame `t`."""
    pixels = decode(mask).astype(np.uint8, order="C")
    height, width = pixels.shape
    left, top, right, bottom = box_of(mask)
    weights = cv2.resize(pixels.astype(np.float32), FLOW_SIZE, interpolation=cv2.INTER_AREA) + 1e-9
    counts = cv2.calcHist([frame.image], [0, 1, 2], pixels, [8] * 3, [0, 256] * 3).ravel()
    return View(
        t,
        mask,
        confidence,
        area=float(pixels.mean()),
        centre=((left + right) / 2 / width, (top + bottom) / 2 / height),
        is_cut=min(left, top, width - right, height - bottom) < 0.01 * width,
        speed=float(np.average(np.linalg.norm(frame.motion, axis=2), weights=weights)),
        rightward=float(np.average(frame.motion[..., 0], weights=weights)),
        colours=np.sqrt(counts / counts.sum()),
    )


def link(views: Sequence[View], searched: Sequence[int]) -> list[list[View]]:
    """Group views into objects by colour, place and size; each object's clearest comes first.

    Args:
        searched: the frames in which views were looked for, in order.
    """
    objects: list[list[View]] = []
    for before, t in pairwise([None, *searched]):
        new = [view for view in views if view.frame == t]
        gains = np.zeros((len(new), len(objects)))
        for i, j in np.ndindex(gains.shape):
            last = objects[j][-1]
            if new[i].likeness(last) > (ALIKE if last.frame == before else RECOGNISED):
                gains[i, j] = _gain(new[i], last)
        matched = dict(zip(*linear_sum_assignment(gains, maximize=True), strict=True))
        for i, view in enumerate(new):
            if i in matched and gains[i, matched[i]] > 0:
                objects[matched[i]].append(view)
            else:
                objects.append([view])
    return [sorted(seen, key=lambda view: -view.clarity) for seen in objects]


def _gain(view: View, other: View) -> float:
    """Return what linking two views is worth; doubtful ones must not take a sure one's partner."""
    change = 0.4 * dist(view.centre, other.centre) + 0.1 * abs(log(view.area / other.area))
    return max(view.likeness(other) - change - LINKED, 0) * view.confidence * other.confidence
