"""The named thing wins: the long text's object lies among those of its subject's kind."""

from collections.abc import Callable, Iterable

from losh.bases.objects.appearance import CUES
from losh.bases.objects.inputs import FOUND, Object, Question, head_of, read
from losh.core.media.masks import box_within
from losh.short_text.classes import names
from losh.short_text.things import WORN_OR_CARRIED
from losh.short_text.words import DETERMINERS

THERE, BRIEF = 0.8, 0.5
"""Something of the named kind is there if either detector has this confidence in it, and it is
absent from at most this share of the key frames."""
RESEMBLES = -0.3
"""The cue `kind` from which SigLIP finds the named thing about as likely as any class."""
AGREES = -0.05
"""The cue `kind` from which no class fits better, but for rounding."""
HOLDS = 0.7
"""Share of a box within another, whose crop then shows it: SigLIP calls a table after its cake."""


def is_named(one: Object, things: tuple[str, ...]) -> bool:
    """Whether either detector takes an object for one of the things."""
    return names(things, one.label) or one.found >= FOUND


def contenders(question: Question) -> list[bool]:
    """Return which objects may be chosen: all, unless something of the named kind is there.

    An object is of that kind if a detector or SigLIP says so. But the class detector is trusted to
    tell people from things. A bare "red shirt" may mean its wearer, as in RefCOCO.

    Before the objects have cues, the result also holds those that SigLIP has yet to see.
    """
    (words, things, _), objects = read(question.long), question.objects
    named = [one for one in objects if is_named(one, things)]
    sure = [o for o in named if max(o.confidence * names(things, o.label), o.found) >= THERE]
    sure = [one for one in sure if one.motion.absence <= BRIEF]
    # The phrase detector does not say which of several things it found.
    each = all(any(names((thing,), one.label) for one in sure) for thing in things)
    if not (things and sure and (each or len(things) == 1)):
        return [True] * len(objects)
    is_bare = head_of(things[0]) in WORN_OR_CARRIED and not {"'s", *DETERMINERS} & {*words[:2]}
    are_people = all(names((thing,), "person") for thing in things)

    def may_be(one: Object) -> bool:
        if one.label == "person" and is_bare:
            return True
        if not question.searched and (one.label == "person" or are_people):
            return False
        holds = any(box_within(other.box, one.box) > HOLDS for other in sure)
        return question.seen and not holds and one.cues[CUES.index("kind")] >= RESEMBLES

    return [one in named or may_be(one) for one in objects]


def confirmed(
    question: Question, seen: Iterable[int], is_nested: Callable[[int, int], bool]
) -> dict[int, str]:
    """Return the doubted or mislabelled things that SigLIP counts among a plural, with its class.

    DETR calls a car from above a phone. Where one object is asked for, the best still wins, but a
    plural would lose that car. A part of a surer member, or what holds one, is left alone.

    Args:
        seen: the indices of the objects that SigLIP has seen.
        is_nested: whether one of two objects lies within the other.
    """
    reading, objects = read(question.long), question.objects
    things = [i for i in seen if objects[i].confidence and objects[i].label != "person"]
    named = [i for i in things if names(reading.things, objects[i].label)]
    sure = [i for i in named if objects[i].confidence >= THERE]
    if not (sure and reading.flag("plural") and len(reading.things) == 1):
        return {}
    classes: dict[int, str] = {}
    for i in sorted(things, key=lambda i: (i not in named, -objects[i].confidence)):
        agrees = i not in sure and objects[i].cues[CUES.index("kind")] >= AGREES
        if agrees and not any(is_nested(i, member) for member in (*sure, *classes)):
            classes[i] = objects[i if i in named else sure[0]].label
    return classes
