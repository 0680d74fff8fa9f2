"""Word lists of release 0.5.0 for the head's sentences. Only users' programs read these."""

import re

from losh.short_text import words as lists
from losh.short_text.negation import written_out
from losh.short_text.sides import GOING
from losh.short_text.words import any_of, word_set
from losh.video_tool.chooser.inputs import ORDINALS
from losh.video_tool.words.wording import PLACES, STILL

PLAINER = {
    "largest": "big bigger biggest large larger huge greatest",
    "smallest": "small smaller little tiny tinier tiniest",
    "topmost": "uppermost highest higher",
    "lowest": "lowermost bottommost",
    "leftmost": "left-most",
    "rightmost": "right-most",
    "fast": "faster fastest quick quickly quickest",
    "still": "slow slowly slower slowest static immobile unmoving",
    "rising": "rise rises",
    "falling": "fall falls sinks sinking",
    "growing": "grow grows grew expands expanding swells swelling",
    "shrinking": "shrink shrinks shrank",
}
"""A word that the chooser knows well -> those that it stands for."""
_PLAINER = {word: plain for plain, words in PLAINER.items() for word in words.split()}
_ORDER = lists.PLACES | lists.ORDINALS | lists.NEARNESS | lists.PLACE_DEGREES | {"highest"}
_MOTION = lists.DIRECTIONS - {"left", "right"} | word_set("motion circling approaches fast")
_MOTION |= word_set(
    "approaching growing shrinking rising falling upward upwards downward downwards"
)
PLACING = re.compile("|".join([any_of(_ORDER), *PLACES.values()]))
MOVING = re.compile("|".join([any_of(_MOTION), GOING, STILL.pattern]))
LARGEST = 0.3
"""The side that the largest object is given, as a share of the frame. The chooser has learnt to
compare sizes on things that large."""
RANKS = ORDINALS | {"seventh": 7, "eighth": 8, "ninth": 9, "tenth": 10}
RANKS |= {f"{number}th": number for number in range(7, 21)}


def plainer(sentence: str) -> str:
    """Return a sentence in lower case, with the words of `PLAINER` in place of their synonyms."""
    return re.sub(r"[\w-]+", lambda word: _PLAINER.get(word[0], word[0]), written_out(sentence))
