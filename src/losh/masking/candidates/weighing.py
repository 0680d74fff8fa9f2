"""Evidence for one object that the trained chooser has not learnt from its photos (ours)."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from losh.bases.objects.answers import Answer
from losh.bases.objects.appearance import CUES
from losh.bases.objects.inputs import Object
from losh.masking.candidates.candidate import Candidate

LASTING = 3
"""An object seen in fewer key frames counts for less: many of those are parts or false alarms."""
LACKING = 0.7
"""Weight against an object of `having` the thing that its sentence denies. The network has one
match for the whole text, in which "without a hat" fits the man with the hat."""
SURER, UNCHANGING = 0.4, 0.65
"""The weights of `over_time`."""


def weighed(result: Answer, odds: np.ndarray) -> Answer:
    """Add log odds [N] to an answer's objects. A plural stays as it is: it takes brief ones too."""
    if result.several or not np.ptp(odds):
        return result
    shares = result.if_present * np.exp(odds - odds.max())
    return replace(result, if_present=shares / shares.sum())


def by_duration(candidates: Sequence[Candidate]) -> np.ndarray:
    """Return each candidate's log odds by `LASTING`."""
    return np.log([min(len(one.regions), LASTING) for one in candidates])


def over_time(blind: Answer, seen: Answer, objects: Sequence[Object]) -> np.ndarray:
    """Return the log odds that each object's looks add in a video, beyond their weight in a photo.

    A mean over frames is surer than one look, most of all of what never changes, while a place is
    less sure.

    Args:
        blind, seen: the network's answers without and with the objects' cues.
    """
    cues = np.array([one.cues for one in objects])
    unchanging = cues[:, CUES.index("sex")] + cues[:, CUES.index("kind")]
    by_looks = np.log(seen.if_present + 1e-9) - np.log(blind.if_present + 1e-9)
    return SURER * by_looks + UNCHANGING * unchanging
