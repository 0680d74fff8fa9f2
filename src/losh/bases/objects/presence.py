"""The presence classifier: whether a picture shows the kind of thing that a sentence names (ours).

It is a logistic regression on each candidate's `Evidence`. scripts/weights/fit_presence.py fits it.
"""

from collections.abc import Sequence
from math import log
from typing import NamedTuple

import numpy as np
from scipy.special import logit, logsumexp

from losh.bases.objects.appearance import CUES, MATCHES
from losh.bases.objects.inputs import Object
from losh.short_text.classes import names

WEIGHTS = (7.15, 1.45, -0.45, 8.8, 2.7)
"""Of `Evidence.features`, for the default detectors and matcher."""
LEAST_SCORE = 0.005
"""Stands for the phrase detector's score of an object that it has not found."""


class Evidence(NamedTuple):
    """What the networks say of one candidate and the named kind."""

    phrase_score: float
    """The phrase detector's own, 0 to 1; 0 if it has not looked."""
    searched: float
    """The frames in which it has looked. The more, the higher a false score gets."""
    class_score: float
    """The class detector's confidence; 0 if the sentence does not name its class."""
    text_match: float
    """SigLIP's, with the better of both texts: a wrong detail does not make a thing absent."""

    @classmethod
    def of(
        cls, one: Object, things: tuple[str, ...], phrase_score: float, searched: float
    ) -> "Evidence":
        """Collect it for an object that has SigLIP's cues."""
        matches = np.reshape(one.cues, (2, -1))[:, [CUES.index(name) for name in MATCHES]]
        class_score = one.confidence * names(things, one.label)
        return cls(phrase_score, searched, class_score, float(matches.mean(1).max()))

    @property
    def features(self) -> tuple[float, ...]:
        """The regression's inputs; the first stands for its offset."""
        phrase = float(logit(max(self.phrase_score, LEAST_SCORE)))
        return 1.0, phrase, log(max(self.searched, 1)), self.class_score, self.text_match

    @property
    def odds(self) -> float:
        """The log odds that the candidate is of the kind."""
        return float(np.dot(WEIGHTS, self.features))

    @property
    def is_hit(self) -> bool:
        """Whether either detector has given it a score for the kind."""
        return self.phrase_score > 0 or self.class_score > 0


def odds_of(one: Object, things: tuple[str, ...], phrase_score: float, searched: int) -> float:
    """Return the log odds that an object is of a named kind; see `Evidence`."""
    return Evidence.of(one, things, phrase_score, searched).odds


def presence_odds(candidates: Sequence[Evidence], is_plural: bool) -> float:
    """Return the log odds that the kind is present: those of the best of one or more candidates.

    A plural expects several hits, so their odds add up: ten weak ones weigh as one ten times as
    strong.
    """
    hits = [one.odds for one in candidates if is_plural and one.is_hit]
    return max(*(one.odds for one in candidates), float(logsumexp(hits)) if hits else -np.inf)
