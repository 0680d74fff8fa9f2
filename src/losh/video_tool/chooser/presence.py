"""The presence classifier: whether a picture shows the kind of object that a sentence names (ours).

It is a logistic regression on each candidate's `Evidence`. scripts/weights/fit_presence.py fits it.
"""

from collections.abc import Sequence
from math import log
from typing import NamedTuple

import numpy as np
from scipy.special import logit, logsumexp

from losh.video_tool.chooser.appearance import CUES, MATCHES
from losh.video_tool.chooser.inputs import Object
from losh.video_tool.chooser.kinds import WEAK_MATCH
from losh.video_tool.words.classes import names_class

WEIGHTS = (7.28, 1.45, -0.45, 9.2, 2.84)
"""Of `Evidence.features`, for the default detectors and matcher."""
LEAST_SCORE = 0.005
"""Stands for the phrase detector's score of an object that it has not found."""
MANY = 4
"""Hits from which a plural's odds add up. In clutter, an absent noun gets up to three."""


class Evidence(NamedTuple):
    """What the networks say of one candidate and the named kind."""

    phrase_score: float
    """The phrase detector's own, 0 to 1; 0 if it has not looked."""
    searched: float
    """The frames in which it has looked. The more, the higher a false score gets."""
    class_score: float
    """The class detector's confidence; 0 if the sentence does not name its class."""
    text_match: float
    """SigLIP's, with the better of both texts: a wrong detail does not make an object absent."""

    @classmethod
    def of(
        cls, one: Object, nouns: tuple[str, ...], phrase_score: float, searched: float
    ) -> "Evidence":
        """Collect it for an object that has SigLIP's cues."""
        matches = np.reshape(one.cues, (2, -1))[:, [CUES.index(name) for name in MATCHES]]
        class_score = one.confidence * names_class(nouns, one.label)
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


def presence_odds(objects: Sequence[Object], is_plural: bool) -> float:
    """Return the log odds that the kind is present: the best `odds` of one or more objects.

    If a plural has `MANY` hits of the phrase detector that resemble the kind to SigLIP, their odds
    add up. An absent noun has weak hits too, but on objects that SigLIP knows as something else.
    """
    odds = np.array([one.odds for one in objects], float)
    is_hit = [one.found > 0 and one.kind_match >= WEAK_MATCH for one in objects]
    pooled = logsumexp(odds[is_hit]) if is_plural and sum(is_hit) >= MANY else -np.inf
    return float(max(odds.max(), pooled))
