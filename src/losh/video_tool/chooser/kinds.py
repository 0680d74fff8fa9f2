"""Which objects may be of the kind that a sentence names."""

from collections.abc import Callable, Iterable

from losh.core.media.masks import box_within
from losh.short_text.words import DETERMINERS
from losh.video_tool.chooser.inputs import FOUND, Object, Question, read
from losh.video_tool.words.classes import names
from losh.video_tool.words.noun_phrases import WORN_OR_CARRIED, count_of, head_of

CONFIDENT, MAX_ABSENCE = 0.8, 0.5
"""An object is surely of the named kind if either detector has this confidence in it, and it is
absent from at most this share of the key frames."""
RESEMBLES = -0.3
"""The cue `kind` from which SigLIP finds the named thing about as likely as any class."""
AGREES = -0.05
"""The cue `kind` from which no class fits better, but for rounding."""
HOLDS = 0.7
"""Share of a box within another, whose crop then shows it: SigLIP calls a table after its cake."""
LEAD = 3.0
"""The lead in the presence classifier's log odds that decides between two objects."""
UNLIKE = -1.2
"""The cue `kind` below which a thing is not of the named kind, whatever else is in view."""


def means_several(sentence: str) -> bool:
    """Whether a sentence has a plural noun or a count."""
    return bool(read(sentence).flag("plural") or count_of(sentence))


def is_named(one: Object, things: tuple[str, ...]) -> bool:
    """Whether either detector takes an object for one of the things."""
    return names(things, one.label) or one.found >= FOUND


def contenders(question: Question) -> list[bool]:
    """Return which objects may be chosen; at least one.

    Objects with `odds` are judged by them. Others, such as a stage's stored ones or those that
    SigLIP has yet to see, are left out only beside one that a detector is sure of.
    """
    possible = _beside_sure(question)
    if len(read(question.long).things) != 1 or question.objects[0].odds is None:
        return possible
    likely = [a and b for a, b in zip(possible, _by_odds(question), strict=True)]
    return likely if any(likely) else possible


def _by_odds(question: Question) -> list[bool]:
    """Return which objects are of the one named kind, or not far behind the likeliest."""
    things, odds = read(question.long).things, {one: one.odds or 0.0 for one in question.objects}
    least = min(0, max(odds.values()) - LEAD)
    named = [odds[one] for one in odds if is_named(one, things) and one.label != "person"]
    lasts = any(odds[one] >= 0 and one.motion.absence <= MAX_ABSENCE for one in odds)

    def may_be(one: Object) -> bool:
        if one.confidence and names(things, one.label):
            return True
        if one.label != "person":  # a car that passes behind a go-kart does not rule it out
            return odds[one] >= least or (not lasts and one.kind_match >= UNLIKE)
        # SigLIP sees the held thing in its holder's crop too, and all that is said of the holder.
        holds = not is_named(one, things) and any(odds[one] < other + LEAD for other in named)
        return _means_wearer(question.long) or (odds[one] >= least and not holds)

    return [*map(may_be, odds)]


def _means_wearer(sentence: str) -> bool:
    """Whether a sentence may mean a person by their clothes: a bare "red shirt", as in RefCOCO."""
    words, things, _ = read(sentence)
    return head_of(things[0]) in WORN_OR_CARRIED and not {"'s", *DETERMINERS} & {*words[:2]}


def _beside_sure(question: Question) -> list[bool]:
    """Return all, unless a detector is sure of the named kind; then those that may be of it.

    The class detector is trusted to tell people from things.
    """
    things, objects = read(question.long).things, question.objects
    named = [one for one in objects if is_named(one, things)]
    sure = [o for o in named if max(o.confidence * names(things, o.label), o.found) >= CONFIDENT]
    sure = [one for one in sure if one.motion.absence <= MAX_ABSENCE]
    # The phrase detector does not say which of several things it found.
    each = all(any(names((thing,), one.label) for one in sure) for thing in things)
    if not (things and sure and (each or len(things) == 1)):
        return [True] * len(objects)
    are_people = all(names((thing,), "person") for thing in things)

    def may_be(one: Object) -> bool:
        if one.label == "person" and _means_wearer(question.long):
            return True
        if not question.searched and (one.label == "person" or are_people):
            return False
        holds = any(box_within(other.box, one.box) > HOLDS for other in sure)
        return question.seen and not holds and one.kind_match >= RESEMBLES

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
    sure = [i for i in named if objects[i].confidence >= CONFIDENT]
    if not (sure and reading.flag("plural") and len(reading.things) == 1):
        return {}
    classes: dict[int, str] = {}
    for i in sorted(things, key=lambda i: (i not in named, -objects[i].confidence)):
        agrees = i not in sure and objects[i].kind_match >= AGREES
        if agrees and not any(is_nested(i, member) for member in (*sure, *classes)):
            classes[i] = objects[i if i in named else sure[0]].label
    return classes
