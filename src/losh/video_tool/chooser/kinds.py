"""Which objects may be of the kind that a sentence names."""

from collections.abc import Callable, Iterable

from losh.core.media.masks import box_within
from losh.short_text.words import DETERMINERS
from losh.video_tool.chooser.inputs import FOUND, Object, Question, read
from losh.video_tool.words.classes import names_class
from losh.video_tool.words.noun_phrases import WORN_OR_CARRIED, count_of, head_noun

CONFIDENT, MAX_ABSENCE = 0.8, 0.5
"""An object is surely of the named kind if either detector has this confidence in it, and it is
absent from at most this share of the key frames."""
WEAK_MATCH = -0.3
"""The cue `kind` from which SigLIP finds the named kind about as likely as any class."""
BEST_MATCH = -0.05
"""The cue `kind` from which no class fits better, but for rounding."""
NESTED = 0.7
"""Share of a box within another, whose crop then shows it: SigLIP calls a table after its cake."""
LEAD = 3.0
"""The lead in the presence classifier's log odds that decides between two objects."""
NO_MATCH = -1.2
"""The cue `kind` below which an object is not of the named kind, whatever else is in view."""


def means_several(sentence: str) -> bool:
    """Whether a sentence has a plural noun or a count."""
    return bool(read(sentence).flag("plural") or count_of(sentence))


def is_named(one: Object, nouns: tuple[str, ...]) -> bool:
    """Whether either detector takes an object for one of the nouns."""
    return names_class(nouns, one.label) or one.found >= FOUND


def eligible_objects(question: Question) -> list[bool]:
    """Return which objects may be chosen; at least one.

    Objects with `odds` are judged by them. Others, such as a stage's stored ones or those that
    SigLIP has yet to see, are left out only beside one that a detector is sure of.
    """
    possible = _beside_sure(question)
    if len(read(question.long).nouns) != 1 or question.objects[0].odds is None:
        return possible
    likely = [a and b for a, b in zip(possible, _by_odds(question), strict=True)]
    return likely if any(likely) else possible


def _by_odds(question: Question) -> list[bool]:
    """Return which objects are of the one named kind, or not far behind the likeliest."""
    nouns, odds = read(question.long).nouns, {one: one.odds or 0.0 for one in question.objects}
    least = min(0, max(odds.values()) - LEAD)
    named = [odds[one] for one in odds if is_named(one, nouns) and one.label != "person"]
    lasts = any(odds[one] >= 0 and one.motion.absence <= MAX_ABSENCE for one in odds)

    def may_be(one: Object) -> bool:
        if one.confidence and names_class(nouns, one.label):
            return True
        if one.label != "person":  # a car that passes behind a go-kart does not rule it out
            return odds[one] >= least or (not lasts and one.kind_match >= NO_MATCH)
        # SigLIP sees a held object in its holder's crop too, and all that is said of the holder.
        holds = not is_named(one, nouns) and any(odds[one] < other + LEAD for other in named)
        return _means_wearer(question.long) or (odds[one] >= least and not holds)

    return [*map(may_be, odds)]


def _means_wearer(sentence: str) -> bool:
    """Whether a sentence may mean a person by their clothes: a bare "red shirt", as in RefCOCO."""
    words, nouns, _ = read(sentence)
    return head_noun(nouns[0]) in WORN_OR_CARRIED and not {"'s", *DETERMINERS} & {*words[:2]}


def _beside_sure(question: Question) -> list[bool]:
    """Return all, unless a detector is sure of the named kind; then those that may be of it.

    The class detector is trusted to tell people from other objects.
    """
    nouns, objects = read(question.long).nouns, question.objects
    named = [one for one in objects if is_named(one, nouns)]
    sure = [
        o for o in named if max(o.confidence * names_class(nouns, o.label), o.found) >= CONFIDENT
    ]
    sure = [one for one in sure if one.motion.absence <= MAX_ABSENCE]
    # The phrase detector does not say which of several nouns it found.
    each = all(any(names_class((noun,), one.label) for one in sure) for noun in nouns)
    if not (nouns and sure and (each or len(nouns) == 1)):
        return [True] * len(objects)
    are_people = all(names_class((noun,), "person") for noun in nouns)

    def may_be(one: Object) -> bool:
        if one.label == "person" and _means_wearer(question.long):
            return True
        if not question.searched and (one.label == "person" or are_people):
            return False
        holds = any(box_within(other.box, one.box) > NESTED for other in sure)
        return question.seen and not holds and one.kind_match >= WEAK_MATCH

    return [one in named or may_be(one) for one in objects]


def confirmed_classes(
    question: Question, seen: Iterable[int], is_nested: Callable[[int, int], bool]
) -> dict[int, str]:
    """Return the doubted or mislabelled objects that SigLIP counts among a plural, and its class.

    DETR calls a car from above a phone. Where one object is asked for, the best still wins, but a
    plural would lose that car. A part of a surer member, or what holds one, is left alone.

    Args:
        seen: the indices of the objects that SigLIP has seen.
        is_nested: whether one of two objects lies within the other.
    """
    reading, objects = read(question.long), question.objects
    detected = [i for i in seen if objects[i].confidence and objects[i].label != "person"]
    named = [i for i in detected if names_class(reading.nouns, objects[i].label)]
    sure = [i for i in named if objects[i].confidence >= CONFIDENT]
    if not (sure and reading.flag("plural") and len(reading.nouns) == 1):
        return {}
    classes: dict[int, str] = {}
    for i in sorted(detected, key=lambda i: (i not in named, -objects[i].confidence)):
        agrees = i not in sure and objects[i].kind_match >= BEST_MATCH
        if agrees and not any(is_nested(i, member) for member in (*sure, *classes)):
            classes[i] = objects[i if i in named else sure[0]].label
    return classes
