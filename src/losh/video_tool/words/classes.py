"""Which of a detector's classes a noun names."""

import re
from collections.abc import Collection
from functools import lru_cache

from losh.short_text.words import MOVERS, ROLES, word_set
from losh.video_tool.words.noun_phrases import head_noun, target_nouns

PEOPLE = re.compile(
    r"(wo|gentle)?m[ae]n|people|lad(y|ies)|bab(y|ies)|child(ren)?|some(one|body)|s?he|"
    r"(person|human|adult|boy|girl|guy|kid|toddler|teenager|mother|father|player|athlete)s?"
)
"""Nouns for the class that detectors call person."""
OTHER_NAMES = {
    "person": ROLES
    | word_set(
        "dude gal mom dad bride groom chef cook officer cop policeman soldier spectator biker "
        "umpire catcher fighter singer teacher student doctor nurse waiter passenger customer"
    ),
    "airplane": word_set("plane aeroplane jet aircraft"),
    "baseball bat": word_set("bat"),
    "bicycle": word_set("bike"),
    "boat": word_set("ship"),
    "cat": word_set("kitten kitty"),
    "cell phone": word_set("phone cellphone smartphone"),
    "couch": word_set("sofa"),
    "cup": word_set("mug glass"),
    "dining table": word_set("table"),
    "dog": word_set("puppy"),
    "donut": word_set("doughnut"),
    "fire hydrant": word_set("hydrant"),
    "hot dog": word_set("hotdog"),
    "motorcycle": word_set("motorbike bike"),
    "oven": word_set("stove"),
    "potted plant": word_set("plant"),
    "refrigerator": word_set("fridge"),
    "skis": word_set("ski"),
    "sports ball": word_set("ball"),
    "suitcase": word_set("luggage"),
    "teddy bear": word_set("teddy bear"),
    "tennis racket": word_set("racket racquet"),
    "tv": word_set("television monitor"),
    "wine glass": word_set("glass"),
}
"""COCO's class -> other nouns for it. Any further noun goes to the open-vocabulary detector."""
AGENTS = word_set("player runner driver catcher fighter")
"""Nouns for people that name objects too: a record player, a screw driver, a dream catcher."""
PURSUITS = MOVERS | word_set(
    "tennis soccer rugby hockey cricket golf polo badminton frisbee lacrosse chess wii team base "
    "marathon judo karate sumo fire taxi cab guitar piano violin trumpet saxophone drum"
)
"""Before one of `AGENTS`, these and words in -ball make it a person. After any other noun, the
open-vocabulary detector decides."""


def _may_be_inanimate(subject: str) -> bool:
    """Whether a subject is a compound of `AGENTS` that is not known to be a person."""
    if head_noun(subject).removesuffix("s") not in AGENTS:
        return False
    *before, _ = next(iter(target_nouns(subject)), subject).split()
    return bool(before) and before[-1] not in PURSUITS and not before[-1].endswith("ball")


def class_of(subject: str, classes: Collection[str]) -> str | None:
    """Return the detector's class that a subject names outright, or None."""
    if "person" in classes and PEOPLE.fullmatch(head_noun(subject)):
        return None if _may_be_inanimate(subject) else "person"
    within = (name for name in classes if name in subject)
    named = [name for name in within if re.search(rf"\b{re.escape(name)}(e?s)?$", subject)]
    return max(named, key=len, default=None)


@lru_cache(maxsize=2**16)
def names_class(nouns: tuple[str, ...], label: str) -> bool:
    """Whether one of the nouns, as `target_nouns` gives them, is a name for a detector's label.

    "Bike" names two classes. "Hot dog" and "wine glass" name only their own.
    """
    for noun in (one.replace("-", "") for one in nouns):
        outright = class_of(noun, [own := label.replace("-", ""), *OTHER_NAMES])
        is_other_name = head_noun(noun) in OTHER_NAMES.get(label, ())
        if outright == own or (is_other_name and not outright and not _may_be_inanimate(noun)):
            return True
    return False
