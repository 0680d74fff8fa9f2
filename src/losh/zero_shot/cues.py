"""The long text says which: evidence from size, position and motion, in units of log odds."""

from collections.abc import Sequence

import numpy as np
from scipy.special import softmax

from losh.zero_shot.views import View
from losh.zero_shot.wording import heading_of, is_still, places_of

Objects = Sequence[Sequence[View]]
"""The views of each object."""

SAID = 3.0
"""Weight of a position or a direction that the sentence states."""
NOISE = 0.5
"""Speed that optical flow finds in things at rest."""


def salience(objects: Objects) -> np.ndarray:
    """Return how likely each object is meant, whatever is said: sure, large, lasting and moving."""
    lasting = [np.logaddexp.reduce([view.clarity for view in views]) for views in objects]
    return np.array(lasting) + _liveliness(objects)


def stated(objects: Objects, expression: str) -> np.ndarray:
    """Return how well each object has the position and the motion that an expression states."""
    x, y = _mean(objects, "centre").T
    extent = np.sqrt(_mean(objects, "area"))
    measures = {"left": -x, "right": x, "top": -y, "bottom": y, "middle": -2 * abs(x - 0.5)}
    measures |= {"near": extent, "far": -extent}
    weights, evidence = softmax(salience(objects)), np.zeros(len(objects))
    for place in places_of(expression):
        # A position is relative to the likely rivals, not to a bystander at the edge.
        offset = measures[place] - weights @ measures[place]
        evidence += SAID * np.tanh(offset / (np.sqrt(weights @ offset**2) + 0.05))
    direction = _mean(objects, "rightward") / (_mean(objects, "speed") + NOISE)
    evidence += SAID * heading_of(expression) * direction
    return evidence - 2 * _liveliness(objects) * is_still(expression)


def _liveliness(objects: Objects) -> np.ndarray:
    return np.log1p(_mean(objects, "speed") / NOISE)


def _mean(objects: Objects, measure: str) -> np.ndarray:
    return np.array([np.mean([getattr(view, measure) for view in views], 0) for views in objects])
