"""Five kinds of outcome: whether proposing, choosing or following failed for a sentence (ours).

A candidate's first outline is its mask in the frame in which its track starts.
"""

from dataclasses import dataclass

import numpy as np

from losh.core.media.masks import Rle, areas_of, decode, iou
from losh.evaluate.masks import FrameMask

GOOD, FOUND, SAME_OBJECT = 0.75, 0.5, 0.25
"""J&F or IoU from which masks are good, an object is proposed, and it is the one that is meant."""


@dataclass
class FirstOutlines:
    """How well the first outlines of a sentence's candidates fit its object."""

    first_iou: float = 0.0
    """Of the chosen ones together; 0 if none is chosen."""
    best_iou: float = 0.0
    """Of the candidate that fits best, or of the chosen ones if they fit better."""

    def add(self, found: FrameMask, truth: np.ndarray, void: np.ndarray) -> None:
        """Measure the outlines that lie in a frame; `truth` and `void` are bool [H, W]."""

        def fit(mask: Rle) -> float:
            return float(iou(*areas_of(decode(mask) & ~void, truth))) if truth.any() else 0.0

        if found.is_start:
            self.first_iou = fit(found.mask)
        self.best_iou = max([self.best_iou, self.first_iou, *map(fit, found.outlines or ())])

    def kind(self, j_and_f: float) -> str:
        """Return the first of `OUTCOMES` that holds, given the sentence's J&F over the video."""
        if j_and_f >= GOOD:
            return "good"
        if self.best_iou < FOUND:
            return "no_candidate"
        if self.first_iou < SAME_OBJECT:
            return "wrong_choice"
        return "poor_outline" if self.first_iou < GOOD else "lost"
