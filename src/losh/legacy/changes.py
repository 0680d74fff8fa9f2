"""How release 0.5.0 read motion for the trained head. Only users' programs call this."""

import re
from collections.abc import Sequence

import numpy as np

from losh.short_text.negation import is_negated
from losh.short_text.sides import GOING
from losh.video_tool.candidates.regions import NOISE, Region
from losh.video_tool.words.wording import STILL, heading_of, places_of

_BECOMES = r"(?:gets?|getting|got|becom\w+|growing) "
SHRINKS = re.compile(rf"\b(?:{_BECOMES}smallest|shrinking)\b")
GROWS = re.compile(rf"\b(?:{_BECOMES}largest|growing)\b")
UP = re.compile(r"\b(?:up(?:wards?)?|rising)\b")
DOWN = re.compile(r"\b(?:down(?:wards?)?|falling)\b")
MOVING = re.compile(rf"\b(?:{GOING}|fast|motion|circling|rising|falling)\b|{STILL.pattern}")
_DEGREE = re.compile(r"\b(?:f[au]rthest|(?:\w+ )?distance)\b")
_LESS = re.compile(r"\b(?:least|less|hardly|barely|still)\b")


def amounts(text: str, objects: Sequence[Sequence[Region]]) -> np.ndarray | None:
    """Return how far each object changes as a `plainer` sentence says, 0 to 1.

    None if the sentence names no such change, or a place or a heading too, or if all objects change
    alike, as in a picture.

    Args:
        objects: the regions of each, in the order of time.
    """
    rest = _DEGREE.sub("", GROWS.sub("", SHRINKS.sub("", text)))
    if places_of(rest) or heading_of(text) or not (rest != text or MOVING.search(text)):
        return None
    paths = [np.array([region.centre for region in own]) for own in objects]
    is_less = bool(_LESS.search(text) or is_negated(text))
    if SHRINKS.search(text) or GROWS.search(text):
        values = np.log([own[-1].area / own[0].area for own in objects])
        is_less ^= bool(SHRINKS.search(text))
    elif bool(UP.search(text)) != bool(DOWN.search(text)):
        values = np.array([path[-1, 1] - path[0, 1] for path in paths])
        is_less ^= bool(UP.search(text))
    else:
        # Flow tells an object's motion from the camera's, but misses a slow drift.
        values = np.array([np.mean([region.speed for region in own]) for own in objects])
        if values.max() < 2 * NOISE:
            values = np.array(
                [np.linalg.norm(np.diff(path, axis=0), axis=1).sum() for path in paths]
            )
        is_less |= bool(STILL.search(text))
    values = -values if is_less else values
    return (values - values.min()) / np.ptp(values) if np.ptp(values) else None
