"""What an expression says outright: its subject, where that is, how it moves, what it denies.

This is what the rest of the package asks of a sentence. Nothing here loads spaCy.
"""

import re
from collections.abc import Mapping
from functools import lru_cache

from losh.short_text import words as lists
from losh.short_text.colours import BASIC_COLOURS, COMMON_COLOURS
from losh.short_text.negation import is_negated, negations, written_out
from losh.short_text.sides import GOING, MANNER, Role, only_sides, sides_of
from losh.short_text.words import any_of
from losh.video_tool.words.adjectives import without_adjectives
from losh.video_tool.words.noun_phrases import subject_of, target_nouns
from losh.video_tool.words.scope import is_of_subject, may_be_carried

PLACES = {
    "left": r"left(most)?",
    "right": r"right(most)?",
    "top": r"topmost|(the|on) top(?! of)|upper",
    "bottom": r"bottom(most)?|lower|lowest",
    "middle": r"middle(?! aged)|cent(er|re|ral)",
    "near": r"front(?! of)|foreground|closest|nearest|(bigg|larg)(er|est)",
    "far": r"the back(?! of)|background|distance|f[au]rthest|small(er|est)",
}
STILL = re.compile(
    rf"\b(parked|stationary|motionless|still(?! {GOING}\b)|seated|lying|sleeping|waiting|watching|"
    r"(stand(s|ing)|sit(s|ting))(?! up| down)|"
    rf"(not|never|no longer) (the (one )?)?{GOING}(?! {any_of(lists.DETERMINERS)} ))\b"
)
UNMOVING = re.compile(r"parked|stationary|motionless|(standing )?still|not |never |no longer ")
"""What is not so moves; whoever is not sitting may stand."""
# What may stand between a negation and what it denies. In "not smiling on the left" and "not in
# black walking left" it denies something else.
_HELPS = rf"(?:(?:{MANNER}|be|been|seems?|appears?|to|towards?|from|the|one) )*"
_LOCATES = rf"(?:{any_of(lists.PLACES | lists.ORDINALS | lists.PLACE_DEGREES)}|on|in|at)"
_STAYS = r"(?:stand|stood|sit|seat|lying|park|locat|plac|position|walk|run|driv)\w*"
TO_REST = re.compile(_HELPS)
TO_PLACE = re.compile(rf"{_HELPS}(?:{_STAYS} )?(?:{_LOCATES} |{MANNER} |to |towards? |from |the )*")
TO_DIRECTION = re.compile(
    rf"{_HELPS}(?:(?:\w+ )?{_HELPS}|{GOING} (?!.*\b(?:but|and|{GOING})\b)[\w ]*)"
)
# A noun phrase is denied with all that is said of it, but not in "who is not the referee walks".
OF_NOUN_PHRASE = re.compile(
    r"(?:(?<!is )(?<!are )not (?=(?:the|an?|any|those|that) )|not (?=the ones? )"
    r"|(?!not |never |no |neither |nor ))(?!.+\bbut\b)[^,;:.]*"
)
CONTRAST = re.compile(r"\bnot (?!only |just )(?P<denied>[\w' -]+?),? but (?!not )")
RECOLOURED_WORDS = 16
"""Well within the text encoder's length."""


def subject_name(sentence: str) -> str:
    """Return "surgical tool" of "the surgical tools on the left"."""
    bare = without_adjectives(sentence)
    return " and ".join(target_nouns(bare)) or subject_of(bare)


def recoloured(expression: str) -> list[str]:
    """Return an expression, then the same with each common colour in place of its last colour.

    Empty if it names no basic colour.
    """
    typed = re.findall(r"[\w']+", expression.lower())[:RECOLOURED_WORDS]
    words = ["gray" if word == "grey" else word for word in typed]
    named = [i for i, word in enumerate(words) if word in BASIC_COLOURS]
    if not named:
        return []
    i = named[-1]
    colours = dict.fromkeys([words[i], *COMMON_COLOURS])
    return [" ".join([*words[:i], colour, *words[i + 1 :]]) for colour in colours]


def as_caption(text: str) -> str:
    """Return an expression with "a" or "an" in front, whichever article it had.

    SigLIP learned from captions: it gives "the woman" 7 to 11 log odds less than "a woman".
    """
    bare = re.sub(r"^((an?|the|this|that|these|those)\s+)+", "", text.strip().lower())
    return f"{'an' if bare.startswith(tuple('aeiou')) else 'a'} {bare}"


@lru_cache(maxsize=64)
def places_of(expression: str) -> Mapping[str, int]:
    """Return the keys of `PLACES` that an expression names: 1, or -1 for "not on the left".

    An affirmed place outweighs denied ones. Of two sides the first is the subject's: "the left dog
    plays with the right one".
    """
    text = " ".join(only_sides(written_out(expression), Role.PLACE).replace("-", " ").split())
    by_start = {
        one.start(): place
        for place, pattern in PLACES.items()
        for one in re.finditer(rf"\b({pattern})\b", text)
        if is_of_subject(text, text.rfind(" ", 0, one.end()) + 1, locates=True)
    }
    kept = sorted(start for start in by_start if not _is_denied(text[:start], TO_PLACE))
    sides = [start for start in kept if by_start[start] in ("left", "right")]
    if sides and not re.search(r"\b(and|or|both|between)\b|&", text[sides[0] : sides[-1]]):
        kept = [start for start in kept if start not in sides[1:]]
    named = {by_start[start] for start in kept or by_start}
    return {place: 1 if kept else -1 for place in PLACES if place in named}


def heading_of(expression: str) -> int:
    """Return 1 if the subject is said to move to the right, -1 to the left, else 0.

    The first direction counts. A negation turns it round: "not walking left" gives 1.
    """
    text = written_out(expression)
    for side in sides_of(text):
        if side.role in (Role.GOAL, Role.ORIGIN):
            is_turned = (side.role is Role.ORIGIN) != _is_denied(text[: side.start], TO_DIRECTION)
            return -side.sign if is_turned else side.sign
    return 0


def rest_of(expression: str) -> int:
    """Return 1 if an expression speaks of rest before any movement, -1 if it denies it, else 0."""
    text = written_out(expression)
    match = next((one for one in STILL.finditer(text) if is_of_subject(text, one.start())), None)
    if match is None or re.search(rf"\b{GOING}\b", text[: match.start()]):
        return 0
    if is_negated(match[0]) and heading_of(text):  # "not moving left"
        return 0
    if may_be_carried(text, match.start()):
        return 0
    if _is_denied(text[: match.start()], TO_REST):
        return -1 if UNMOVING.match(text, match.start()) else 0
    return 1


def is_still(expression: str) -> bool:
    """Whether the subject is said to be at rest."""
    return rest_of(expression) > 0


def without_contrast(expression: str) -> str:
    """Return "the man on the right" of "the man not on the left but on the right".

    Only a denied place or direction is dropped; other expressions stay as they are.
    """
    text = written_out(expression)
    match = CONTRAST.search(text)
    if match and (sides_of(match["denied"]) or -1 in places_of(match[0]).values()):
        return text[: match.start()] + text[match.end() :]
    return expression


def _is_denied(before: str, between: re.Pattern[str]) -> bool:
    """Whether an odd number of the negations in a `written_out` text deny what follows it."""
    denying = [
        one
        for one in negations(before)
        if not one["phrase"]
        and (
            between.fullmatch(before, one.end() + 1)
            or OF_NOUN_PHRASE.fullmatch(before, one.start())
        )
    ]
    return len(denying) % 2 == 1
