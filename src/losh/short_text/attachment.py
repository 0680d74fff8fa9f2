"""Decide whose clothes, parts or position a phrase gives.

A phrase after another noun may belong to that noun. It counts as the subject's only if it cannot
be the other's, or is true of both. In doubt it is dropped: a short text may fit more objects.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.sides import GOING, Role, sides_of
from losh.short_text.tags import END
from losh.short_text.words import Word, is_being, is_head, is_participle, is_person, listed

_OWN = lists.word_set("his her its their")
_STAND_INS = lists.word_set("another other others one ones him her them")
_UPON = lists.word_set("on in at onto inside under underneath along across through up down")
# A table may have a top or a cloth, but no beard.
_OF_BEINGS = (lists.GARMENTS | lists.BODY) - lists.word_set("top cloth trunk gear belt neck body")
_VERB_END = r"(?:e?s|e|[bdglmnpt]?(?:ing|ed))?"
_CARRYING = re.compile(rf"(?:hold|held|carry|carri|rid|rode|ridden|wear|worn|dress){_VERB_END}")
_HANDLING = re.compile(lists.any_of(lists.HANDLING) + _VERB_END)
_PLAYING = re.compile(rf"(?:pass|shoot|throw|kick|hit|catch){_VERB_END}")
_RESTING = re.compile(rf"|is|are|(?:sit|seat|stand|stay|park|wait|work|eat|ly|li){_VERB_END}")


class _Other(NamedTuple):
    """A noun after the subject, with the last verb and preposition before it ("" if none)."""

    noun: Word
    verb: str
    link: str


def shares_position(words: list[Word], between: range) -> bool:
    """Whether the subject is wherever the nouns `between` are.

    A man is where the bike is that he rides, but not where the dog is that he watches.
    """
    subject = words[: between.start]
    others = list(_others(words, between))
    if not others:
        return True
    # A second position tells the other from the subject, and so does a clause of its own.
    first = next(i for i in between if words[i] is others[0].noun)
    # "facing the front" is no more a position than "facing the left".
    text = " ".join("left" if w.lower in lists.PLACES else w.lower for w in words[: first + 1])
    places = {text.count(" ", 0, one.start) for one in sides_of(text) if one.role is Role.PLACE}
    placed = any(
        words[i].lower != "top" and words[i - 1].lower in {"the", "on", "in", "at"}
        for i in places - {0, first}
    )
    if placed or any(word.lower in lists.RELATIVES for word in words[first : between.stop]):
        return False
    return all(_is_together(_head(subject), other) for other in others)


def is_worn_by_subject(words: list[Word], between: range, phrase: list[Word]) -> bool:
    """Whether only the subject can have the clothes or hair that follow the words `between`."""
    subject = words[: between.start]
    link, alive = phrase[0].lower, _is_alive(_head(subject))
    worn = any(listed(word.lower, _OF_BEINGS) for word in phrase)
    if link == "in":
        fits = worn or alive
    elif link in {"with", "without"}:  # "a label on a bottle with a red cap"
        fits = worn and alive
    else:
        fits = link in lists.WEARING
    person = any(map(is_person, subject))
    return fits and all(
        not _is_alive(noun)
        # What a person is on or in is a place or a thing, even if no list knows it.
        and (_is_lifeless(noun) or (person and link in _UPON and not _is_part(noun)))
        for noun, _, link in _others(words, between)
    )


def has_noun(words: list[Word], between: range) -> bool:
    """Whether the words `between` name anything but the subject and its own parts."""
    return any(_others(words, between))


def _others(words: list[Word], between: range) -> Iterator[_Other]:
    verb = link = ""
    own = False
    for i in between:
        before, word, after = [END, *words, END][i : i + 3]
        if _is_noun(before, word, after):
            described = is_head(after) and not is_participle(after) and not _is_alive(word)
            if not described and not (own and _is_part(word)):
                yield _Other(word, verb, link)
        elif word.lower in lists.PREPOSITIONS:
            # "on top of a table" is still "on".
            link = link if word.lower == "of" and before.lower in lists.PLACES else word.lower
            own = False
        elif word.lower in _OWN:
            own = True
        elif before.lower not in lists.DETERMINERS | lists.PREPOSITIONS and _is_verb(word):
            verb, link, own = word.lower, "", False


def _is_verb(word: Word) -> bool:
    acts = is_participle(word) or word.tag in lists.VERB_TAGS
    return acts and word.lower not in lists.PLACES | COLOURS


def _is_noun(before: Word, word: Word, after: Word) -> bool:
    """Whether a word names a thing, also as "another" or "the smaller" does."""
    if word.lower in lists.PICTURE | lists.PLACES | lists.DIRECTIONS | {"i", "you", "we", "view"}:
        return False
    ends = after is END or after.lower in lists.FUNCTION_WORDS or is_participle(after)
    if word.lower in _STAND_INS:
        return ends or word.lower in {"another", "other"}
    if before.lower in lists.DETERMINERS and ends:
        return True
    return (is_head(word) or (word.tag == "CD" and ends)) and not is_participle(word)


def _head(subject: list[Word]) -> Word:
    """Return the noun that ends the first noun phrase: "collar" of "a dog collar on"."""
    pairs = zip(subject, [*subject, END][1:], strict=True)
    return next((word for word, after in pairs if is_head(word) and not is_head(after)), END)


def _is_together(head: Word, other: _Other) -> bool:
    noun, verb, link = other
    if noun.lower in _STAND_INS or noun.lower == head.lower:
        return False
    if link in {"", "by"} and _CARRYING.fullmatch(verb):
        return True
    alive = _is_alive(noun)
    if link == "with":
        # Two of a kind are told apart by their positions, even if they walk together.
        alike = alive and _is_alive(head) and is_person(noun) == is_person(head)
        return _is_lifeless(noun) or (bool(re.fullmatch(GOING, verb)) and not alike)
    if alive:
        return link == "on" and is_person(head) and not is_person(noun)
    if link == "at":  # "sitting at", but not "looking at"
        return bool(_RESTING.fullmatch(verb))
    if link:
        return link in _UPON or (link == "of" and _is_lifeless(noun))
    plays = noun.lower.endswith("ball") and _PLAYING.fullmatch(verb)
    return bool(plays or _HANDLING.fullmatch(verb))


def _is_alive(word: Word) -> bool:
    """Whether a word names a person or an animal, or may stand for one."""
    owner = Word(word.text, word.lower.removesuffix("'s"), word.tag)
    stands_in = word.lower in _STAND_INS or word.tag in {"JJ", "JJR", "JJS", "CD"}
    return (stands_in and not _is_lifeless(word)) or is_being(owner) or is_person(owner)


def _is_part(word: Word) -> bool:
    return listed(word.lower, (lists.PARTS | lists.BODY) - {"door", "wheel"})


def _is_lifeless(word: Word) -> bool:
    return listed(word.lower, lists.LIFELESS | lists.MOVERS | lists.GARMENTS)
