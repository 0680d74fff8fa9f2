"""Share a sentence's words between the trained head and geometry (ours).

"The two largest ripe tomatoes" names the kind "tomato". "Ripe" is the user's own word, which only
labels can teach. "Two" and "largest" compare objects, which is computed for any kind.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from losh.migrations.subjects import named_by_nouns, nameless_region
from losh.short_text.colours import COLOURS
from losh.video_tool.sentences.grammar import REGIONS, parse
from losh.video_tool.sentences.meaning import Phrase
from losh.video_tool.sentences.tokens import APPEARANCE_WORDS
from losh.video_tool.words.adjectives import adjectives_in
from losh.video_tool.words.noun_phrases import SINGULARS, head_noun, singular, tagged, target_nouns

Embed = Callable[[str], np.ndarray]
"""Returns a text's unit vector."""
NAMELESS = "thing"
"""The kind of "the left one" where nothing tells which."""


@dataclass(frozen=True)
class Description:
    """What a sentence says of its object."""

    kind: str
    """In the singular; empty for "the ripe one"."""
    own: tuple[str, ...]
    """The user's own words. Alternatives are one of them: "red and blue"."""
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
        """The sentence without its geometry: "the ripe tomato"."""
        name = [*self.own, self.kind]
        if self.own and self.own[-1].isdigit() and COLOURS.issuperset(self.own[-2:-1]):
            name[-2:] = self.kind, self.own[-1]  # "the 7 player" would be a count
        return " ".join(["the", *name, *["not"] * bool(self.denied), *self.denied])


def kind_of(sentence: str, names: Collection[str] = ()) -> str:
    """Return "surgical tool" of "the surgical tools on the left", and "" of "the ripe one"."""
    kinds = dict.fromkeys(one.kind for one in parse(sentence, APPEARANCE_WORDS, names).phrases)
    return " and ".join(filter(None, kinds))


def kind_of_name(name: str) -> str:
    """Return a subject's name in the singular. It keeps its adjectives: "wet road"."""
    return kind_of(f"the {name}", [name] if adjectives_in(tagged(name)) else ()) or name


def describe(sentence: str, kind: str | None = None) -> Description:
    """Split a sentence as training does, for which "dark" and "round" are the user's own words.

    Args:
        kind: the kind that it is known to name; None: its `kind_of`.
    """
    read = parse(sentence, APPEARANCE_WORDS, [kind] if kind else ())
    others = (*read.unread, *(one.when for one in read.phrases if one.when))
    return described(read.phrases, kind_of(sentence) if kind is None else kind, others)


def described(phrases: Sequence[Phrase], kind: str, unread: tuple[str, ...] = ()) -> Description:
    """Return what phrases say of a kind. The rest of a longer name counts as own words."""
    of_kind = {*map(singular, kind.split()), *(REGIONS if kind == NAMELESS else ())}
    named = ([*one.words, *one.kind.split()] for one in phrases)
    first, *others = dict.fromkeys(
        tuple(dict.fromkeys(word for word in words if singular(word) not in of_kind))
        for words in named
    )
    if others:  # "the red wire and the blue wire"
        options = [" ".join(words) for words in (first, *others)]
        first = (" and ".join(options),) if all(options) else ()
    where = tuple(one.geometry for one in phrases if one.geometry)
    several = len(phrases) > 1 or phrases[0].several
    return Description(kind, first, phrases[0].denied, (*where, *unread), several)


def is_ranking(sentence: str) -> bool:
    """Whether a sentence ranks its object among many: "the largest", "the second from the left"."""
    return any(one.is_ranked for one in parse(sentence, APPEARANCE_WORDS).phrases)


def with_aliases(sentence: str, aliases: Mapping[str, str]) -> str:
    """Return a sentence with the trained name in place of each alias, also in the plural."""
    names = {_bare(alias): _bare(name) for alias, name in aliases.items()}
    if not (names := {alias: name for alias, name in names.items() if alias and name}):
        return sentence
    names = {a: b for x, y in names.items() for a in _plurals(x) for b in _plurals(y)[:1]} | names
    pattern = "|".join(map(re.escape, sorted({*names, *names.values()}, key=len, reverse=True)))
    return re.sub(
        rf"(?i)(?<![\w-])(?:{pattern})(?![\w-])", lambda x: names.get(x[0].lower(), x[0]), sentence
    )


def _bare(name: str) -> str:
    *first, last = re.sub(r"^(?:the|an?) ", "", name.lower().strip()).split() or [""]
    return " ".join([*first, singular(last)])


def _plurals(name: str) -> list[str]:
    """Return the forms whose `singular` is a name's last word."""
    last = head_noun(name)
    forms = [*SINGULARS, *(last + end for end in ("s", "es", "e")), f"{last[:-1]}ies"]
    found = (one for one in (*forms, f"{last[:-1]}ves") if one != singular(one) == last)
    return [name.removesuffix(last) + one for one in found]


def kinds_of(rows: Iterable[tuple[object, str]]) -> dict[str, str]:
    """Return the kind of each training sentence.

    Beside "the tomato", "the ripe tomato" and "tomato 7" are tomatoes. "The ripe one" is what
    another sentence calls its object, or else the only kind there is.

    Args:
        rows: what identifies an object, and a sentence about it.
    """
    rows = [*rows]
    nouns = {kind_of(text) for _, text in rows} - {""}
    named = {text: kind_of(text) or kind_of(text, nouns) for _, text in rows}
    names = {*named.values()} - {""}
    kinds = {
        text: min((other for other in names if _is_a(name, other)), key=len)
        for text, name in named.items()
        if name
    }
    of_object = {key: kinds[text] for key, text in rows if text in kinds}
    only = next(iter(kinds.values())) if len({*kinds.values()}) == 1 else NAMELESS
    return {text: kinds.get(text) or of_object.get(key, only) for key, text in rows}


def _is_a(name: str, kind: str) -> bool:
    """Whether a name is a kind, or that with words before it or with a number after it."""
    return any(f" {one}".endswith(f" {kind}") for one in (name, re.sub(r" \d.*", "", name)))


def names_in(sentence: str, known: Mapping[str, Collection[str]]) -> set[str]:
    """Return the trained kinds whose words a sentence may use as a name.

    "Orange" is none in "the orange plain circle", unless training has called an orange a circle.
    """
    phrases = parse(sentence, APPEARANCE_WORDS).phrases
    return {*known} - {
        word
        for one in phrases
        for word in COLOURS.intersection(one.words, known)
        if one.kind in known and head_noun(one.kind) not in _single(known[word])
    }


def kinds_meant(sentence: str, known: Mapping[str, Collection[str]]) -> list[str]:
    """Return the trained kinds that a sentence names; none if it also names another.

    Args:
        known: kind -> all own words of its training sentences.
    """
    names = names_in(sentence, known)
    if (whole := kind_of(sentence, names)) in known:
        return [whole]
    found = [kinds_named(one, known) for one in parse(sentence, APPEARANCE_WORDS, names).phrases]
    if found == [[]] and whole:
        return named_by_nouns(target_nouns(sentence), known)
    return [*dict.fromkeys(kind for kinds in found for kind in kinds)] * all(found)


def kinds_named(phrase: Phrase, known: Mapping[str, Collection[str]]) -> list[str]:
    """Return the trained kinds of one phrase; "the tube" names every kind of tube.

    "The suction tube" names no "tube" unless training has said "suction" of one. A participle makes
    no other kind: "the dividing cell" is a cell.
    """
    if earlier := nameless_region(name := phrase.kind, REGIONS, known):
        return earlier
    if not name:
        own = _single([*phrase.words, *phrase.denied]) - APPEARANCE_WORDS
        fitting = [kind for kind, words in known.items() if _single(phrase.words) & _single(words)]
        return fitting or [*known] * (len(known) == 1 and not (phrase.words and own))
    if name in known:
        return [name]
    words = {word for word in name.split() if not word.endswith(("ing", "ed")) and word.isalpha()}
    wider = [
        k for k in known if _is_a(name, k) and words - APPEARANCE_WORDS <= _single([k, *known[k]])
    ]
    return wider[:1] or [kind for kind in known if _is_a(kind, name)]


def _single(entries: Iterable[str]) -> set[str]:
    """Return the words of own words: "red" and "blue" of "red and blue"."""
    return {word for entry in entries for word in entry.split()} - {"and", "not"}


def synonym_of(
    name: str, known: Collection[str], encoders: Iterable[tuple[Embed, float]]
) -> str | None:
    """Return the known kind that a new name may mean, such as "vocal fold" for "vocal cord".

    A name with the same last noun and other words before it names another kind, however near its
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


def phrases_for(meant: Description, taught: Sequence[Description]) -> tuple[list[int], list[int]]:
    """Return the taught phrases whose masks together hold what is described, and those it denies.

    That is the phrase with the same own words. Else "the blue wire" is the dark blue one and the
    light blue one, "the thick red wire" is the red one, and "the red and blue wires" are both.
    Words that no phrase has do not count.
    """
    plain = {i: one for i, one in enumerate(taught) if not one.where} or dict(enumerate(taught))
    if same := [i for i, one in plain.items() if one.words == meant.words]:
        return same, []
    bare = {i: one for i, one in plain.items() if not one.denied}
    has = {i: _single(one.own) for i, one in (bare or plain).items()}
    simple = {i: words for i, words in has.items() if len(_options(plain[i].own)) == 1}

    def holding(wanted: set[str]) -> list[int]:
        exact = [i for i, words in has.items() if words == wanted]
        wider = ([i for i in some if wanted <= has[i]] for some in (simple, has))
        return exact or next(filter(None, wider), [])

    def nearest(wanted: set[str]) -> list[int]:
        most = max(has, key=lambda i: (len(has[i] & wanted), -len(has[i])))
        return holding(wanted & set().union(*has.values())) or [most]

    def of(entries: Sequence[str], find: Callable[[set[str]], list[int]]) -> list[int]:
        both = [
            i for i, words in has.items() if words == _single(entries)
        ]  # an object of two colours
        return both or [*dict.fromkeys(i for one in _options(entries) for i in find(one))]

    return of(meant.own, nearest), of(meant.denied, holding) if meant.denied else []


def unseen(meant: Description, asked: Sequence[Description]) -> tuple[str, ...]:
    """Return the own words that the phrases of `phrases_for` do not stand for."""
    wholes = [_single(entries) for entries in (meant.own, meant.denied)]
    entries = [some for one in asked for some in (one.own, one.denied)]
    read = _single(
        x for some in entries if len(_options(some)) == 1 or _single(some) in wholes for x in some
    )
    words = " ".join([*meant.own, *meant.denied]).split()
    return tuple(word for word in words if word in _single([word]) - read)


def _options(entries: Sequence[str]) -> list[set[str]]:
    """Return the words of each alternative: thick red, and thick blue, of "thick, red and blue"."""
    shared = _single(entry for entry in entries if " and " not in entry)
    options = [one for entry in entries if " and " in entry for one in entry.split(" and ")]
    return [shared | {*one.split()} for one in options] or [shared]
