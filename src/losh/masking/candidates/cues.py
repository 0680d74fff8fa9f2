"""The long text says which: evidence from size, position and motion, in units of log odds."""

from collections.abc import Sequence

import numpy as np

from losh.masking.candidates.regions import Region
from losh.short_text.wording import denies_place, heading_of, is_still, places_of

Objects = Sequence[Sequence[Region]]
"""The regions of each object."""

SAID = 5.0
"""Weight of a position or a direction that the sentence states."""
CLEARLY = 0.2
"""Share of the frame by which two positions clearly differ."""
NOISE = 0.5
"""Speed that optical flow finds in things at rest."""


def salience(objects: Objects) -> np.ndarray:
    """Return how likely each object is meant, whatever is said: sure, large, lasting and moving."""
    lasting = [np.logaddexp.reduce([region.clarity for region in regions]) for regions in objects]
    return np.array(lasting) + _liveliness(objects)


def stated(objects: Objects, expression: str) -> np.ndarray:
    """Return how well each object has the position and the motion that an expression states."""
    x, y = _mean(objects, "centre").T
    extent = np.sqrt(_mean(objects, "area"))
    # Each is positive where the word is true of the frame, and grows as it gets truer.
    measures = {"left": 0.4 - x, "right": x - 0.6, "top": 0.4 - y, "bottom": y - 0.6}
    measures |= {"middle": 0.1 - abs(x - 0.5), "near": extent, "far": 0.25 - extent}
    salient, evidence = salience(objects), np.zeros(len(objects))
    rivalry = np.exp((salient - salient.max()) / 3)
    for place in places_of(expression):
        # Penalties only: a bonus would go to any bystander at the edge.
        measure = measures[place] / CLEARLY * (-1 if denies_place(expression) else 1)
        outdone = (rivalry * np.tanh(measure[None] - measure[:, None])).max(1)
        evidence -= SAID * (outdone + np.tanh(np.maximum(-measure, 0)))
    direction = _mean(objects, "rightward") / (_mean(objects, "speed") + NOISE)
    evidence += SAID * heading_of(expression) * direction
    return evidence - 2 * _liveliness(objects) * is_still(expression)


def _liveliness(objects: Objects) -> np.ndarray:
    return np.log1p(_mean(objects, "speed") / NOISE)


def _mean(objects: Objects, measure: str) -> np.ndarray:
    return np.array(
        [np.mean([getattr(region, measure) for region in regions], 0) for regions in objects]
    )
