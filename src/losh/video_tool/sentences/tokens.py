"""Reduce a sentence's words to the few that the grammar knows.

"The second-biggest" gives "the 2th most large". Each token keeps the word that was typed.
"""

import re
from collections.abc import Collection, Iterator
from typing import NamedTuple

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.openings import opening
from losh.short_text.words import any_of, word_set
from losh.video_tool.words.adjectives import adjectives_in
from losh.video_tool.words.noun_phrases import COUNTS, singular, tagged

ADJECTIVES = {
    "large": ("size", 1, "big huge giant great"),
    "small": ("size", -1, "little tiny"),
    "fast": ("speed", 1, "quick quickly rapid rapidly speedy swift swiftly"),
    "slow": ("speed", -1, "slowly"),
    "bright": ("brightness", 1, "light intense luminous"),
    "dark": ("brightness", -1, "dim faint"),
    "round": ("roundness", 1, "circular spherical"),
    "elongated": ("roundness", -1, "oval elliptical oblong stretched eccentric"),
    "long": ("length", 1, ""),
    "short": ("length", -1, ""),
    "tall": ("height", 1, ""),
    "wide": ("width", 1, "broad"),
    "narrow": ("width", -1, ""),
    "thick": ("thickness", 1, "fat"),
    "thin": ("thickness", -1, "slim skinny"),
}
"""Adjective -> its measure, its sign and its synonyms."""
_GRADED = {word: synonyms for word, (_, _, synonyms) in ADJECTIVES.items()}
_GRADED |= {"near": "close", "far": "distant", "top": "high", "bottom": "low"}
_SYNONYMS = {
    "top": "upper",
    "middle": "center centre central mid midline midpoint",
    "most left": "leftmost leftest",
    "most right": "rightmost rightest",
    "most top": "topmost uppermost",
    "most bottom": "bottommost lowermost",
    "most middle": "centermost centremost middlemost innermost",
    "most outer": "outermost",
    "most far": "furthest farthest",
    "more far": "further farther",
    "most large": "maximum",
    "most small": "minimum",
    "edge": "edges border borders boundary margin periphery",
    "up": "upward upwards",
    "down": "downward downwards",
    "leftward": "leftwards",
    "rightward": "rightwards",
    "towards": "toward",
    "directly": "immediately straight",
    "left": "lefthand left-hand",
    "right": "righthand right-hand",
    "and": "& plus",
    "-1th": "last final",
    "-2th": "penultimate",
    "4th": "forth",
    "12": "dozen",
}
_TEENS = "thirteen fourteen fifteen sixteen seventeen eighteen nineteen"
_TENS = "twenty thirty forty fifty sixty seventy eighty ninety"
_CARDINALS = COUNTS | {word: n for n, word in enumerate(_TEENS.split(), 13)}
_CARDINALS |= {word: 10 * n for n, word in enumerate(_TENS.split(), 2)}
_IRREGULAR = {1: "first", 2: "second", 3: "third", 5: "fifth", 8: "eighth", 9: "ninth"}
_IRREGULAR |= {12: "twelfth"}
_REQUEST = lists.COMMANDS | lists.COMMANDS_OR_NOUNS | lists.AUXILIARIES | lists.PRONOUNS
_REQUEST |= lists.RELATIVES | word_set(
    "can may want need like to let look looking for at the a of only just now ok okay hey hi "
    "kindly masks segmentation out"
)


def _forms(word: str) -> Iterator[tuple[str, str]]:
    stem = re.sub("y$", "i", word.removesuffix("e")) + word[-1] * (word in _DOUBLING)
    if word not in {"light", "fat", "great"}:  # mostly nouns, or praise
        yield word, ""
    yield from ((f"{stem}er", "more "), (f"{stem}est", "most "))


_DOUBLING = word_set("big thin dim fat slim")
_PLAIN = {
    form: grade + plain
    for plain, synonyms in _GRADED.items()
    for word in (plain, *synonyms.split())
    for form, grade in _forms(word)
}
APPEARANCE_WORDS = frozenset(
    word
    for word, plain in _PLAIN.items()
    if ADJECTIVES.get(plain.split()[-1], ["size"])[0] not in ("size", "speed")
)
"""Words of shape and brightness. They can be measured, but labels may give them another sense."""
_PLAIN |= {word: plain for plain, words in _SYNONYMS.items() for word in words.split()}
_PLAIN |= {word: str(n) for word, n in _CARDINALS.items() if n > 1}
_PLAIN |= {
    _IRREGULAR.get(n, re.sub("y$", "ie", word) + "th"): f"{n}th" for word, n in _CARDINALS.items()
}
_JOINED = {*_PLAIN, *_CARDINALS, *lists.PLACES} | word_set(
    "most to from the next non moving growing shrinking up down hand sized size medium row column "
    "half quarter above below than average median leftward rightward"
)
SIDE = "(?:left|right|top|bottom|middle)"
_NO_NOUN = lists.FUNCTION_WORDS | word_set("other others no not")
_DEGREE = any_of(lists.DEGREES)
_WITHOUT_ARTICLE = re.compile(
    r"\b(?P<relation>(?:touch|overlap|intersect|cross)(?:e?s|p?ing)?(?: with)?|contact with|off by"
    r"|near|next to|beside|adjacent to|away from|behind|(?:in|out)side(?: of)?|within) "
    rf"(?={SIDE} |most |(?!{any_of(_NO_NOUN)} |away |neighbou?rs? |{_DEGREE} $)[a-zA-Z])"
    r"|\b(?:at|in|on|by|along) (?=(?:start|beginning|end|-?1th frame|edge|diagonal|same) )"
    rf"|\b(?:most \w+ of|among) (?!{any_of(_NO_NOUN)} |\d)(?=\S)"
    r"|^(?:all|every) (?:\S+ )*?but (?=most )"
)
"""Matches up to where a terse sentence leaves out "the"."""


class Token(NamedTuple):
    """A word for the grammar. One in upper case is a describing word, whatever it may mean."""

    plain: str
    typed: str
    is_name: bool = False
    """Whether it is a word of a trained subject's name."""
    is_adjective: bool = False
    """Whether it describes a later noun, although it could be one."""


def tokens_of(sentence: str, own: Collection[str] = (), names: Collection[str] = ()) -> list[Token]:
    """Return the tokens of a sentence without its request; an opening phrase comes last.

    Args:
        own: words that only describe, unless they rank or compare: "the second darkest".
        names: subjects, in the singular, whose words are no keywords: "part", "end cap".
    """
    leading, following, *_ = *sentence.lower().split(), "", ""
    if following not in lists.DETERMINERS | {"all"} and any(
        singular(leading) == name.split()[0] for name in names
    ):
        sentence = f"the {sentence}"  # "label on the left" is no request to label
    words = tagged(re.sub(r"(?<=[a-z])([,;])(?=\w)", r"\1 ", sentence))
    start = opening(words) if words else 0
    first = next((i for i in range(start) if words[i].lower not in _REQUEST), start)
    while 0 < first < start and words[first - 1].lower in {"of", "the", "at", "to", "out"}:
        first -= 1
    typed: list[str] = []
    adjectives, places = [words[i] for i in adjectives_in(words)], set[int]()
    for one in (*words[start:], *words[first:start]):
        typed += [","] * (first < start and one is words[first])
        if any(one is adjective for adjective in adjectives):
            places.add(len(typed))
        typed += [*_split(one.lower), *[","] * one.text.endswith((",", ";"))]
    tokens: list[Token] = []
    for place, (word, after) in enumerate(zip(typed, [*typed, ""][1:], strict=True)):
        before = tokens[-1].plain if tokens else ""
        plain = _PLAIN.get(word) or re.sub(r"^#?(\d+)(?:(st|nd|rd|th)|)$", _number, word)
        if word == "lower" and after not in ("than", "of", "down"):
            plain = "bottom"
        ranks = " " in plain and re.fullmatch(r"-?\d+(th)?", before)
        compares = ranks or after == "than" or before in ("most", "least", "more", "less", "as")
        if (word in own and not compares) or (
            word in APPEARANCE_WORDS and after in COLOURS - APPEARANCE_WORDS - {*names}
        ):
            is_shade = word in own or plain.endswith(("bright", "dark"))
            plain = word.upper() if is_shade else plain
        if re.fullmatch(r"[2-9]0 ([1-9](th)?)", f"{before} {plain}"):  # "twenty first"
            plain, word = before[0] + plain, f"{tokens.pop().typed} {word}"
        parts = enumerate(plain.split())
        tokens += [Token(x, word * (i == 0), is_adjective=place in places) for i, x in parts]
    return _with_articles(_with_landmark(_with_names(tokens, names)))


def plain_text(tokens: Collection[Token]) -> str:
    """Return what patterns read: the plain tokens, each followed by a space."""
    return "".join(f"{token.plain} " for token in tokens)


def _with_names(tokens: list[Token], names: Collection[str]) -> list[Token]:
    """Mark the words of names, but not in "in the left part" or as the verb of "that flies"."""
    for name in names:
        words = name.split()
        for start in range(len(tokens) - len(words) + 1):
            own = tokens[start : (end := start + len(words))]
            if [*(token.typed for token in own[:-1]), singular(own[-1].typed)] != words:
                continue
            before, after = (
                " ".join(x.plain for x in some) for some in (tokens[:start], tokens[end:])
            )
            is_keyword = (
                re.search(rf"\b(?:in|on|at)(?: the)?(?: {SIDE}| -?1th)+$| (?:that|which)$", before)
                or re.match(rf"of the {any_of(lists.PICTURE)}\b", after)
                or (
                    name in lists.PICTURE
                    and own[-1].typed == name
                    and re.search(r"\b(?:in|of) the$", before)
                )
            )
            is_colour = name in COLOURS and any(
                _is_noun(x) or x.typed in COLOURS for x in tokens[end : end + 1]
            )
            if not (is_keyword or is_colour):
                tokens[start:end] = [Token(x.typed.upper(), x.typed, True) for x in own]
    return tokens


def _is_noun(token: Token) -> bool:
    is_plain = token.plain == token.typed and token.plain not in _PLAIN
    return (
        token.is_name
        or token.plain in ("one", "ones", "those")
        or (is_plain and tagged(f"the {token.typed}")[-1].tag.startswith("NN"))
    )


def _with_articles(tokens: list[Token]) -> list[Token]:
    """Complete "cells touching left edge", but not "touching cells"."""
    text = plain_text(tokens)
    for found in reversed([*_WITHOUT_ARTICLE.finditer(text)]):
        start, end = (text.count(" ", 0, at) for at in found.span())
        if not found["relation"] or any(map(_is_noun, tokens[:start])):
            tokens.insert(end, Token("the", ""))
    return tokens


def _number(match: re.Match[str]) -> str:
    return match[1] + "th" * bool(match[2])


def _split(word: str) -> list[str]:
    """Split "top-left" and "non-red", but not "go-kart"."""
    if word in _PLAIN:
        return [word]
    parts = re.sub(r"^(left|right)(?=-moving)", r"\1ward", word).split("-")
    known = (part in _JOINED or re.fullmatch(r"\d+(st|nd|rd|th)?", part) for part in parts)
    is_denied_colour = parts[0] == "non" and parts[-1] in COLOURS
    if (all(known) and not word.replace("-", "").isdigit()) or is_denied_colour:
        return parts
    if any(letter.isalnum() or letter in "&<>=≤≥%" for letter in word):
        return [word]
    return [","] if word in ",;-–—" else []


def _with_landmark(tokens: list[Token]) -> list[Token]:
    """Turn "the nearest cell to the needle" into "the cell nearest to the needle"."""
    text = plain_text(tokens)
    between = r"(?:(?!(?:to|from|the|of|in|on|that|and|left|right|away) )\S+ ){1,4}?"
    for found in re.finditer(rf"\b((?:most|more) (?:near|far) ){between}(?=(?:to|from) )", text):
        start, cut, end = (text.count(" ", 0, at) for at in (*found.span(1), found.end()))
        tokens[start:end] = tokens[cut:end] + tokens[start:cut]
    return tokens
