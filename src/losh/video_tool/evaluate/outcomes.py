"""Five kinds of outcome: whether proposing, choosing or following failed for a sentence (ours).

A candidate's first outline is its mask in the frame in which its track starts.
"""

from dataclasses import dataclass

import numpy as np

from losh.core.media.masks import areas_of, iou
from losh.networks.losh.structures import size_of
from losh.video_tool.candidates.candidate import Candidate, FoundObject
from losh.video_tool.candidates.stored import Choice, start_of

GOOD, FOUND, SAME_OBJECT = 0.75, 0.5, 0.25
"""J&F or IoU from which masks are good, an object is proposed, and it is the one that is meant."""


@dataclass
class FirstOutlines:
    """How well the first outlines of a sentence's candidates fit its object."""

    choice: Choice
    first_iou: float = 0.0
    """Of the chosen ones together; 0 if none is chosen."""
    best_iou: float = 0.0
    """Of the candidate that fits best, or of the chosen ones if they fit better."""

    def __post_init__(self) -> None:
        self._starts = [start_of(one) for one in self.choice.options]
        self.start = start_of(self.choice.chosen[0]) if self.choice.chosen else None

    def add(self, t: int, truth: np.ndarray, void: np.ndarray) -> None:
        """Measure the outlines that lie in frame `t`; `truth` and `void` are bool [H, W]."""

        def fit(candidates: list[Candidate]) -> float:
            mask = FoundObject.in_frame(candidates, t).mask(size_of(truth.shape))
            return float(iou(*areas_of(mask & ~void, truth))) if truth.any() else 0.0

        if t == self.start:
            self.first_iou = fit(self.choice.chosen)
        starts = zip(self.choice.options, self._starts, strict=True)
        fits = [fit([one]) for one, start in starts if start == t]
        self.best_iou = max([self.best_iou, self.first_iou, *fits])

    def kind(self, j_and_f: float) -> str:
        """Return the first of `OUTCOMES` that holds, given the sentence's J&F over the video."""
        if j_and_f >= GOOD:
            return "good"
        if self.best_iou < FOUND:
            return "no_candidate"
        if self.first_iou < SAME_OBJECT:
            return "wrong_choice"
        return "poor_outline" if self.first_iou < GOOD else "lost"
