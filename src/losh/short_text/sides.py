"""What each "left" and "right" of a sentence names. The short text, chooser and mirror ask here.

No rule can tell the two words apart. So a mirrored sentence always has the mirrored reading.
"""

import re
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.words import any_of, word_set


class Role(Enum):
    """What a "left" or a "right" names."""

    PLACE = auto()  # "on the left", "left of the door"
    GOAL = auto()  # "walking left"
    ORIGIN = auto()  # "coming from the left"
    OTHER_SIDE = auto()  # neither, but it changes in a mirror: "his left hand", "facing left"
    NO_SIDE = auto()  # "right beside the bench", "a bag left on the floor"


class Side(NamedTuple):
    """A "left" (`sign` -1) or a "right" (1) at `text[start:end]`."""

    start: int
    end: int
    sign: int
    role: Role


_STEMS = word_set(
    "go mov walk run driv rid fly swim roll jump head turn slid crawl travel sail skat ski climb "
    "com pass cross speed rush rac dash dart sprint jog stroll wander march pac trot gallop hop "
    "leap glid drift float cruis cycl pedal paddl surf soar step bounc swerv veer retreat revers "
    "advanc proceed exit leav flee hurry creep slither waddl chas shift swing danc taxi sneak "
    "stagger strid limp shuffl skip hik roam prowl trudg scamper flutter swoop div zoom steer push "
    "stumbl pull drag wheel tow"
)
_FORMS = word_set(
    "went ran drove rode flew flies swam slid came sped fled crept hurries hurried thrown kicked"
)
_AFTER_SUBJECT = r"(?:not|never|to|that|who|which|and|then|they|people|men|women|children)"
GOING = (
    rf"(?:{any_of(_STEMS)}(?:e?s|[bdglmnpt]?(?:ing|ed))|{any_of(_FORMS)}"
    # A bare stem is often a noun: "the head to the left".
    rf"|{_AFTER_SUBJECT} {any_of(_STEMS)}e?|move|walk|go|swim|run|drive|travel)"
)
"""A verb of motion, in a text of lower-case words."""
MANNER = (
    r"(?:\w+ly|fast|straight|ahead|forwards?|backwards?|off|away|out|over|along|across|around|back"
    r"|up|down|past|by|further|farther|not|neither|also|just|still|now|again|a (?:bit|little))"
)
"""An adverb that may stand beside such a verb."""

# The rules read words that each end in a space, with "@" for "left" and "right".
_WORD = r"(?:[\w']+ )"
_THE = r"(?:the )?(?:(?:far|very|top|bottom|upper|lower|up|down|screen|frame) )?"
_PART = r"(?:hand )?(?:(?:si[dt]e|edge|corner|end) )?"
_OF_THING = rf"{_PART}of (?!(?:the |this )?{any_of(lists.PICTURE)} )"
_NOUN = rf"(?:{any_of(lists.BEINGS | lists.ANIMALS | lists.ROLES | lists.MOVERS)}s?|one) "
_TO = r"(?:to|towards?) "
_MOVING = rf"{GOING} (?:{MANNER} )*"
_ROUTE = (  # "walking [along the wall] to the left", "riding [a bike] to the left"
    rf"(?:(?:along|across|on|through|down|up|over|under|in|from) {_WORD}{{1,3}}"
    rf"|(?:an?|the|his|her) (?!head ){_WORD}{{1,2}})"
)
_ARRIVING = rf"(?:{GOING}|(?:enter|appear|emerg|arriv|approach)\w*) "
_LOOKING = rf"(?:facing|faces|(?:look|point|lean)(?:s|ing|ed)|turn\w* \w+ head) (?:{MANNER} )*"
_COUNT = rf"(?:{any_of(lists.ORDINALS)}|count(?:ing|ed)|number) "
_COUNTING = rf"(?:^(?:(?!{_ARRIVING})\S+ )*?{_COUNT}(?:(?!{_ARRIVING})\S+ )*|{_COUNT})"
_ONWARDS = rf"{_PART}(?:of {_WORD}{{1,2}})?{_TO}"
_OR_SIDE = r"(?:@ (?:, )?(?:(?:but|and|or|nor|not|then) )+)"
_GOES_ON = rf"(?:$|\W|\w+(?:ing|ly|s) |{any_of(lists.FUNCTION_WORDS | lists.ADVERBS)} )"
_LEADS = lists.DETERMINERS | lists.PLACES - {"behind"} | lists.PLACE_DEGREES | lists.ORDINALS
_WHERE = (
    r"(?:beside|by|next|behind|above|below|under|underneath|beneath|near|between|over|inside"
    r"|outside|against|across|opposite|alongside|atop|before|after|at|there|here|now|away|where"
    r"|ahead|beyond|alone|open|unattended|up (?:front|close|against)|close to"
    r"|in (?:front|between|middle|center)"
    rf"|on top|(?:in|on) (?:the|an?|his|her|its)(?! {any_of(COLOURS | lists.GARMENTS)}s? )) "
)
# The first rule decides whose patterns fit before and after the word. Without one, it is a place.
_TABLE = (
    (Role.PLACE, "", "most "),
    (Role.OTHER_SIDE, "(?:his|her|its|their) ", ""),
    (Role.OTHER_SIDE, "", r"(?:hand(?! side| corner)|handed|arm|leg|foot|turn|-facing) "),
    (Role.NO_SIDE, rf"(?:{_MOVING}|{_LOOKING})", r"(?:at|towards?) (?:us|me|you|the camera) "),
    (Role.OTHER_SIDE, rf"{_LOOKING}(?:{_TO}|at )?{_THE}", f"(?!{_NOUN})"),
    # "the second from left to right" counts, and does not move.
    (Role.PLACE, rf"{_COUNTING}from {_THE}", ""),
    (Role.PLACE, _COUNTING, "to @ "),
    (Role.PLACE, rf"{_COUNT}(?!{_ARRIVING}){_WORD}from {_THE}", f"(?!{_ONWARDS})"),
    (Role.OTHER_SIDE, rf"{_COUNTING}(?:from {_THE})?@ {_TO}(?:the )?", f"(?!{_OF_THING})"),
    (Role.ORIGIN, rf"from {_THE}", rf"{_ONWARDS}(?!{_THE}@ {_OF_THING})"),
    (Role.ORIGIN, rf"{_ARRIVING}{_WORD}{{0,6}}from {_THE}", ""),
    # "walking left to the right", but not "walking left to the right door".
    (Role.ORIGIN, _MOVING, rf"{_TO}{_THE}@ (?!{_OF_THING}){_PART}{_GOES_ON}"),
    (Role.ORIGIN, "", r"to @ (?!of )"),
    (Role.GOAL, "", r"(?:wards?|-moving|-going|-bound) "),
    (Role.GOAL, "@ to ", "(?!of )"),
    (Role.GOAL, rf"from {_THE}@ {_ONWARDS}{_THE}", f"(?!{_OF_THING})"),
    (Role.GOAL, rf"{_MOVING}{_OR_SIDE}?", f"(?!{_NOUN}|{_OF_THING})"),
    (Role.GOAL, rf"{_MOVING}(?:(?:@ |{_ROUTE})?{_TO}|for ){_THE}", f"(?!{_OF_THING})"),
    (Role.PLACE, rf"(?:{_NOUN}|is |standing |sitting )towards? {_THE}", ""),
    (Role.GOAL, rf"towards? {_THE}", f"(?!{_OF_THING})"),
    (Role.NO_SIDE, rf"middle |cent(?:er|re) |\w+ground |{any_of(COLOURS)} top ", _WHERE),
    (Role.PLACE, rf"(?:{any_of(_LEADS)}|on|to|at|in|from|of|towards?|way) ", ""),
    (Role.NO_SIDE, "", _WHERE),
    # The verb: "who has left", "the man left the room".
    (Role.NO_SIDE, r"(?:who|has|have|had|he|she|they) (?:just |already )?", f"(?!{_NOUN})"),
    (Role.NO_SIDE, rf"(?:{_NOUN}|that |which )", r"(?:the|his|her|its) (?!one )"),
)
_RULES = [(role, re.compile(rf"(?<!\S)(?:{a})$"), re.compile(b)) for role, a, b in _TABLE]
_TOKEN = re.compile(
    r"(?P<side>left|right)(?=(?:most|wards?)?\b)|-(?:facing|moving|going|bound)\b"
    r"|\w+(?:'\w+)?|[,;:.!?()]",
    re.IGNORECASE,
)
CONTEXT = 14
"""Words on each side of a "left" or "right" that the rules read."""


@lru_cache(maxsize=2**16)
def sides_of(text: str) -> tuple[Side, ...]:
    """Return each "left" and "right" of a text, also those of "leftmost" and "leftwards"."""
    tokens = list(_TOKEN.finditer(text.translate(lists.APOSTROPHES)))
    words = ["@ " if one["side"] else f"{one[0].lower()} ".replace("n't", " not") for one in tokens]
    sides = []
    for i, token in enumerate(tokens):
        if token["side"]:
            before = "".join(words[max(i - CONTEXT, 0) : i])
            after = "".join(words[i + 1 : i + CONTEXT])
            fitting = (role for role, a, b in _RULES if b.match(after) and a.search(before))
            sign = 1 if token[0].lower() == "right" else -1
            sides.append(Side(*token.span(), sign, next(fitting, Role.PLACE)))
    return tuple(sides)


def only_sides(text: str, *roles: Role) -> str:
    """Return a text without each "left" and "right" that has none of these roles."""
    for side in reversed(sides_of(text)):
        if side.role not in roles:
            text = text[: side.start] + text[side.end :]
    return text


_JOINED = re.compile(r"[a-z]*(?:left|right)[a-z]*", re.IGNORECASE)
_NAMES_NO_SIDE = re.compile(
    r"(?:[a-z]*(?:bright|fright(?:en|ful)|spright|copyright)[a-z]*|clefts?"
    r"|(?:a|all?|up|out|down|forth|birth|f|sta?|(?:play|ship|wheel|cart|mill)?w)right(?:s|ly|ness)?"
    r"|right(?:s|ly|ful|fully|eous[a-z]*|ed|ing|ness|o)|leftovers?"
    r"|(?:left|right)(?:y|ies|ists?|ism)|rightside(?=[ -]up\b))(?![a-z])",
    re.IGNORECASE,
)
"""Words that only hold the letters. People join any other word to a side: "topleft", "leftguy"."""
_TURN = re.compile(
    r"(?<![a-z])(?P<against>(?:anti|counter|contra)\W?)?clock\W?wise(?![a-z])",
    re.IGNORECASE,
)


def mirror_words(text: str) -> str:
    """Swap left and right where they name a side, and clockwise with its opposite.

    The released code swaps the letters everywhere, and so turns "bright" into "bleft".
    """
    roles = {side.start: side.role for side in sides_of(text)}

    def mirrored(word: re.Match[str]) -> str:
        if roles.get(word.start()) is Role.NO_SIDE or _NAMES_NO_SIDE.match(text, word.start()):
            return word[0]
        return re.sub("left|right", _other_side, word[0], flags=re.IGNORECASE)

    return _TURN.sub(_other_turn, _JOINED.sub(mirrored, text))


def _other_side(match: re.Match[str]) -> str:
    return _cased_like(match[0], "right" if match[0].lower() == "left" else "left")


def _other_turn(match: re.Match[str]) -> str:
    return _cased_like(match[0], "clockwise" if match["against"] else "counterclockwise")


def _cased_like(word: str, other: str) -> str:
    if word[0].isupper():
        return other.upper() if word.isupper() else other.capitalize()
    return other
