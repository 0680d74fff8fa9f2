"""Share a sentence's words between the trained head and the chooser (ours).

"The two largest ripe tomatoes" names the kind "tomato". "Ripe" is the user's own word, which only
labels can teach. "Two" and "largest" compare objects, which the chooser does for any kind.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from losh.short_text import words as lists
from losh.short_text.negation import denials, written_out
from losh.short_text.sides import GOING
from losh.short_text.things import QUANTITIES, singular, tagged
from losh.short_text.wording import (
    PLACES,
    STILL,
    count_of,
    denies_place,
    heading_of,
    places_of,
    things_of,
)
from losh.short_text.words import any_of, word_set

Embed = Callable[[str], np.ndarray]
"""Returns a text's unit vector."""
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
_IDLE = lists.FUNCTION_WORDS | lists.PICTURE | lists.ADVERBS | lists.COMMANDS | lists.DEGREES
_IDLE |= QUANTITIES | word_set("not no never except excluding than least thing object hand")
_IDLE |= word_set("stay stays staying get gets getting become becomes hardly barely")
_LANDMARK = re.compile(
    r" (?:(?:left|right|front) of|above|below|under|behind|beside|near|past|(?:next|close) to) "
    r"(?:the|an?) (?P<name>.*?)(?= (?:that|which|is|with)\b|,|$)"
)
NAMELESS = "thing"
"""The kind of "the left one" where nothing tells which."""


@dataclass(frozen=True)
class Description:
    """What a sentence says of its object."""

    kind: str
    """In the singular; empty for "the ripe one"."""
    own: tuple[str, ...]
    """The user's own words."""
    denied: tuple[str, ...] = ()
    """Those of them that it denies."""
    where: tuple[object, ...] = ()
    """Empty unless it names a place, an order, a size or a motion; equal for equal meanings."""
    several: bool = False

    @property
    def words(self) -> frozenset[str]:
        """The own words, with a mark on the denied ones."""
        return frozenset([*self.own, *(f"not {word}" for word in self.denied)])

    @property
    def meaning(self) -> tuple[object, ...]:
        """Equal for sentences that the head need not tell apart."""
        return self.kind, self.words, self.where, bool(self.where) and self.several

    @property
    def phrase(self) -> str:
        """The sentence without what the chooser reads: "the ripe tomato"."""
        return " ".join(["the", *self.own, self.kind, *["not"] * bool(self.denied), *self.denied])


def plainer(sentence: str) -> str:
    """Return a sentence in lower case, with the words of `PLAINER` in place of their synonyms."""
    return re.sub(r"[\w-]+", lambda word: _PLAINER.get(word[0], word[0]), written_out(sentence))


def kind_of(sentence: str) -> str:
    """Return "surgical tool" of "the surgical tools on the left", and "" of "the ripe one"."""
    text = plainer(sentence)
    things = things_of(text)
    # A word before "one" that no list knows is guessed to be a noun.
    return " and ".join(x for x in things if not re.search(rf"{re.escape(x)} ones?\b", text))


def describe(sentence: str, kind: str | None = None) -> Description:
    """Split a sentence.

    Args:
        kind: the kind that it is known to name; None: its `kind_of`.
    """
    text, named = plainer(sentence), kind_of(sentence)
    kind = named if kind is None else kind
    words, of_kind = tagged(text), {*map(singular, kind.split())}
    denied = {i for denial in denials(words) for i in denial.span}
    rest = {i: w.lower for i, w in enumerate(words) if singular(w.lower) not in of_kind}
    placing = {word for word in rest.values() if PLACING.fullmatch(word)}
    moving = {word for word in rest.values() if MOVING.fullmatch(word)}
    own = {i: w for i, w in rest.items() if w not in placing | moving | _IDLE and w[0].isalpha()}
    if found := _LANDMARK.search(text):  # "below the red circle" names no colour of the subject
        start, end = (text.count(" ", 0, at) for at in found.span("name"))
        if others := {i for i in own if start <= i <= end}:
            own = {i: word for i, word in own.items() if i not in others}
            placing.add(found[0].split()[0])
    ordinals = placing & lists.ORDINALS
    where = (*places_of(text), *sorted(ordinals), *sorted(moving)) or tuple(sorted(placing))
    lower = [word.lower for word in words]
    heads = {name.rpartition(" ")[2] for name in named.split(" and ")}
    is_plural = "ones" in lower or any(word != singular(word) in heads for word in lower)
    is_every = not {"all", "every", "each"}.isdisjoint(lower[:2])
    several = is_plural or is_every or len(heads) > 1 or count_of(text) > 0
    is_one_of = re.search(r"\b(?:\w+est|\w+most|one|first|second|third|last) of\b", text)
    return Description(
        kind,
        tuple(dict.fromkeys(word for i, word in own.items() if i not in denied)),
        tuple(dict.fromkeys(word for i, word in own.items() if i in denied)),
        where and (*where, denies_place(text) or bool(denied - {*own}), heading_of(text)),
        several and not is_one_of,
    )


def is_ranking(sentence: str) -> bool:
    """Whether a sentence ranks its object among many: "the largest", "the second from the left"."""
    words = re.findall(r"[\w-]+", sentence.lower())
    extremes = (plainer(word) for word in words if word.endswith(("est", "most")))
    is_extreme = any(PLACING.fullmatch(word) or MOVING.fullmatch(word) for word in extremes)
    return is_extreme or not lists.ORDINALS.isdisjoint(words)


def kinds_of(rows: Iterable[tuple[object, str]]) -> dict[str, str]:
    """Return the kind of each training sentence.

    Beside "the tomato", "the ripe tomato" is a tomato. "The ripe one" is what another sentence
    calls its object, or else the only kind there is.

    Args:
        rows: what identifies an object, and a sentence about it.
    """
    rows = [*rows]
    named = {text: kind_of(text) for _, text in rows}
    names = {*named.values()} - {""}
    kinds = {
        text: min((other for other in names if f" {name}".endswith(f" {other}")), key=len)
        for text, name in named.items()
        if name
    }
    of_object = {key: kinds[text] for key, text in rows if text in kinds}
    only = next(iter(kinds.values())) if len({*kinds.values()}) == 1 else NAMELESS
    return {text: kinds.get(text) or of_object.get(key, only) for key, text in rows}


def kinds_meant(sentence: str, known: Mapping[str, Collection[str]]) -> list[str]:
    """Return the trained kinds that a sentence names; "the tube" names every kind of tube.

    "The suction tube" names no "tube" unless training has said "suction" of one. A participle makes
    no other thing: "the dividing cell" is a cell.

    Args:
        known: kind -> all own words of its training sentences.
    """
    said = describe(sentence)
    if not said.kind:
        fitting = [kind for kind, words in known.items() if said.words & {*words}]
        return fitting if said.own else [*known] * (len(known) == 1)
    if said.kind in known:
        return [said.kind]
    meant = []
    for name in said.kind.split(" and "):
        words = {word for word in name.split() if not word.endswith(("ing", "ed"))}
        wider = [
            k for k in known if f" {name}".endswith(f" {k}") and words <= {*k.split(), *known[k]}
        ]
        if not (found := wider[:1] or [kind for kind in known if kind.endswith(f" {name}")]):
            return []
        meant += found
    return meant


def synonym_of(
    name: str, known: Collection[str], encoders: Iterable[tuple[Embed, float]]
) -> str | None:
    """Return the known kind that a new name means, such as "vocal fold" for "vocal cord".

    A name with the same last noun and other words before it names another thing, however near its
    embedding is.

    Args:
        encoders: each with the cosine from which it takes two names for one. The first that finds
            a kind decides.
    """
    if len(narrower := [other for other in known if other.endswith(f" {name}")]) == 1:
        return narrower[0]
    others = [other for other in known if other.split()[-1] != name.split()[-1]]
    for embed, least in encoders if others else ():
        cosine, other = max((float(embed(name) @ embed(other)), other) for other in others)
        if cosine >= least:
            return other
    return None


def phrases_for(said: Description, taught: Sequence[Description]) -> tuple[list[int], list[int]]:
    """Return the taught phrases whose masks together hold what is described, and those it denies.

    That is the phrase with the same own words. Else "the blue wire" is the dark blue one and the
    light blue one, and "the thick red wire" is the red one. Words that no phrase has do not count.
    """
    plain = {i: one.words for i, one in enumerate(taught) if not one.where}
    plain = plain or {i: one.words for i, one in enumerate(taught)}
    if same := [i for i, words in plain.items() if words == said.words]:
        return same, []
    wanted = {*said.own} & set().union(*plain.values())
    holding = [i for i, words in plain.items() if wanted <= words]
    exact = [i for i in holding if plain[i] == wanted]
    most = max(plain, key=lambda i: (len(plain[i] & wanted), -len(plain[i])))
    denied = {*said.denied}
    barred = [i for i, words in plain.items() if words and denied and words == denied]
    barred = barred or [i for i, words in plain.items() if denied and denied <= words]
    return exact or holding or [most], barred
