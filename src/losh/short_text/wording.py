"""What an expression says outright: its subject, where that is, how it moves, what it denies.

This is what the rest of the package asks of a sentence. Nothing here loads spaCy.
"""

import re
from collections.abc import Collection
from itertools import zip_longest

from losh.short_text import words as lists
from losh.short_text.colours import BASIC_COLOURS as BASIC_COLOURS
from losh.short_text.colours import COMMON_COLOURS as COMMON_COLOURS
from losh.short_text.negation import affirmed as affirmed
from losh.short_text.negation import is_negated as is_negated
from losh.short_text.negation import negations, written_out
from losh.short_text.sides import GOING, MANNER, Role, only_sides, sides_of
from losh.short_text.things import WORN_OR_CARRIED as WORN_OR_CARRIED
from losh.short_text.things import inverse_of as inverse_of
from losh.short_text.things import things_of as things_of

PEOPLE = re.compile(
    r"(wo|gentle)?m[ae]n|people|lad(y|ies)|bab(y|ies)|child(ren)?|some(one|body)|s?he|"
    r"(person|human|adult|boy|girl|guy|kid|toddler|teenager|mother|father|player|athlete)s?"
)
"""Nouns for the class that detectors call person. Others go to the open-vocabulary detector."""
PLACES = {
    "left": r"left(most)?",
    "right": r"right(most)?",
    "top": r"topmost|(the|on) top(?! of)|upper",
    "bottom": r"bottom(most)?|lower|lowest",
    "middle": r"middle(?! aged)|cent(er|re|ral)",
    "near": r"front(?! of)|foreground|closest|nearest|(bigg|larg)(er|est)",
    "far": r"the back(?! of)|background|distance|f[au]rthest|small(er|est)",
}
_HELPS = rf"(?:{MANNER}|be|been|seems?|appears?|to|towards?|from|the)"
DENIED = re.compile(
    rf"(?:{_HELPS} )*(?:\w+ )?(?:{_HELPS} )*"
    rf"|(?:{_HELPS} )*{GOING} (?!.*\b(?:but|and|{GOING})\b)[\w ]*"
    r"|(?:the|an?|any|those|that) (?!.*\bbut\b)[^,;:.]*"
)
"""What may stand between a negation and the direction that it denies: "not [walking to the] left",
"not [running along the road to the] left", "except [the man in black who walks] left"."""
PASSIVE = re.compile(r"\w{3,}ed|tied|used|held|worn|ridden|driven|thrown")
STILL = re.compile(
    r"\b(parked|stationary|motionless|still|seated|lying|sleeping|waiting|watching|"
    r"(not|\w+n[' ]t) mov(e|ing)|(stand(s|ing)|sit(s|ting))(?! up| down))\b"
)
RECOLOURED_WORDS = 16
"""Well within the text encoder's length."""


def _words(text: str) -> list[str]:
    return re.findall(r"[\w']+", text.lower())


def subject_of(expression: str) -> str:
    """Return the words up to the head noun: "tall man" of "the tall man with a dog"."""
    ends = lists.PREPOSITIONS | lists.RELATIVES | lists.AUXILIARIES | lists.WEARING | lists.MOVES
    skipped = lists.DETERMINERS | lists.PLACES | lists.ORDINALS | {"there"}
    words = _words(expression)
    subject: list[str] = []
    for word, following in zip_longest(words, words[1:]):
        has_noun = bool(subject) and subject[-1] not in lists.COLOURS
        is_verb = word.endswith("ing") and word not in lists.ING_NOUNS | lists.COMPOUNDS
        is_verb |= bool(PASSIVE.fullmatch(word)) and following in lists.PREPOSITIONS
        if (subject and word in ends | lists.DETERMINERS) or (has_noun and is_verb):
            break
        if word not in skipped | ends:
            subject.append(word)
        if word in lists.HEADS:
            break
    return " ".join(subject or words) or expression


def class_of(subject: str, classes: Collection[str]) -> str | None:
    """Return the detector's class that a subject names, or None."""
    if "person" in classes and PEOPLE.fullmatch(subject.rpartition(" ")[2]):
        return "person"
    named = [name for name in classes if re.search(rf"\b{re.escape(name)}(e?s)?$", subject)]
    return max(named, key=len, default=None)


def recoloured(expression: str) -> list[str]:
    """Return an expression, then the same with each common colour in place of its last colour.

    Empty if it names no basic colour.
    """
    words = ["gray" if word == "grey" else word for word in _words(expression)[:RECOLOURED_WORDS]]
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


def places_of(expression: str) -> list[str]:
    """Return the keys of `PLACES` that an expression names."""
    text = " ".join(_words(only_sides(expression, Role.PLACE)))
    return [place for place, pattern in PLACES.items() if re.search(rf"\b({pattern})\b", text)]


def heading_of(expression: str) -> int:
    """Return 1 if the subject is said to move to the right, -1 to the left, else 0.

    The first direction counts. A negation turns it round: "not walking left" gives 1.
    """
    text = written_out(expression)
    for side in sides_of(text):
        if side.role in (Role.GOAL, Role.ORIGIN):
            before = text[: side.start]
            starts = [one.end() + 1 for one in negations(before) if not one["phrase"]]
            denials = sum(bool(DENIED.fullmatch(before, start)) for start in starts)
            return side.sign * (1 if side.role is Role.GOAL else -1) * (-1) ** denials
    return 0


def is_still(expression: str) -> bool:
    """Whether an expression speaks of rest and of no movement before that."""
    text = " ".join(_words(expression))
    said = STILL.search(text)
    if said is None or (said[0].endswith(("move", "moving")) and heading_of(expression)):
        return False
    return not re.search(rf"\b{GOING}\b", text[: said.start()])
