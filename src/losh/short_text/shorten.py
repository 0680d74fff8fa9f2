"""Shorten expressions: the rule for one tagged expression, and many expressions at once.

docs/reference/short_text.md explains the steps with examples.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import pairwise, takewhile

from losh.core.params.short_text_modes import Mode
from losh.core.runtime.limits import check_length
from losh.core.runtime.progress import Progress
from losh.short_text import words as lists
from losh.short_text.attachment import has_noun, is_worn_by_subject, shares_position
from losh.short_text.colours import COLOURS
from losh.short_text.negation import Denial, denials
from losh.short_text.openings import opening
from losh.short_text.questions import asks_for_object
from losh.short_text.sides import Role, sides_of
from losh.short_text.subject import (
    begins_noun,
    begins_relation,
    names_something,
    predicate,
    stands_alone,
    trimmed,
)
from losh.short_text.tags import corrected, with_either_number
from losh.short_text.words import Word, any_of, is_head, is_participle, listed, tag_words


@dataclass(frozen=True)
class Short:
    """A short expression and the names of the steps that made it, joined by `+`."""

    text: str
    step: str


def folded(text: str) -> str:
    """Return a text as overrides compare it: lower case, single spaces."""
    return " ".join(text.lower().split())


def shorten(
    sentences: list[str], mode: Mode, overrides: Mapping[str, str] | None = None
) -> list[Short]:
    """Return the short text of each sentence, in order.

    Args:
        sentences: a blank one stays as it is (step "whole").
        mode: "subject" (appearance alone) or "subject_with_position" (what the
            authors' pairs do).
        overrides: `folded` long text -> short text, used instead of the rule (step "override").

    Raises:
        UserError: a sentence is too long, or there is no tagger.
    """
    overrides = overrides or {}
    shorts: dict[str, Short] = {}
    to_tag = []
    for text in dict.fromkeys(sentences):  # datasets repeat their expressions
        check_length(text)
        if folded(text) in overrides:
            shorts[text] = Short(overrides[folded(text)], "override")
        elif text.strip():
            to_tag.append(text)
        else:
            shorts[text] = Short(text, "whole")
    hide = len(to_tag) <= lists.BATCH
    bar = Progress(tag_words(to_tag), "parse_text", len(to_tag), unit="sentence", disable=hide)
    for text, words in zip(to_tag, bar, strict=True):
        shorts[text] = _shorten_words(words, mode)
    return [shorts[text] for text in sentences]


def _shorten_words(words: list[Word], mode: Mode) -> Short:
    """Shorten one tagged expression.

    The result is never empty, and its words are a subsequence of the expression's, but for signs
    and the end of a contraction.
    """
    whole = Short(" ".join(word.text for word in words if word.text), "whole")
    words = with_either_number(corrected(words[: lists.READ]))
    if asks_for_object(words):
        return whole
    subject, steps = _choose(words, mode)
    if denied := denials(words):
        subject, steps = _without_denied(words, denied, subject, steps, mode)
    text = _written(words, subject)
    return Short(text, "+".join(steps)) if text and steps else whole


def _without_denied(
    words: list[Word], denied: list[Denial], subject: list[int], steps: list[str], mode: Mode
) -> tuple[list[int], list[str]]:
    """Return a choice of words that affirms nothing which the expression denies.

    What follows "not" is dropped with it. What follows "without" stays as far as it is unbroken.
    """
    before = subject
    clauses = {i for denial in denied if not denial.of_phrase for i in denial.span}
    if not clauses.isdisjoint(subject):
        rest = [i for i in range(len(words)) if i not in clauses]
        chosen, steps = _choose([words[i] for i in rest], mode) if rest else ([], [])
        subject = [rest[i] for i in chosen]
    for denial in denied:
        kept = list(takewhile(subject.__contains__, denial.span))
        if len(kept) == 1 and len(denial.span) > 1:  # "the man with no"
            kept = []
        subject = [i for i in subject if i in kept or i not in denial.span]
    if subject == before:
        return subject, steps
    subject = trimmed(words, subject)
    left = [words[i] for i in subject]
    # "everything" is no subject of "everything but the dog", nor "a big" of "a big not red car".
    named = any(is_head(word) and word.lower not in lists.EVERYTHING for word in left)
    return (subject, [*steps, "negation"]) if named and names_something(left) else ([], [])


def _choose(words: list[Word], mode: Mode) -> tuple[list[int], list[str]]:
    """Return the indices of the short text's words and the steps; none without a subject."""
    steps = []
    start = opening(words)
    if start:
        steps.append("opening")
    end, kind = predicate(words, start)
    for i in _sides(words, Role.NO_SIDE):  # "the man right beside the bench"
        if start < i < end and any(map(is_head, words[start:i])):
            end, kind = i, "relation"
    subject = list(range(start, end))  # indices of words
    if kind:
        steps.append(kind)
        subject = trimmed(words, subject)
    elif location := locations(words, subject):
        subject = _without(words, subject, location)
        steps.append("relation")
    if not names_something([words[i] for i in subject], kind == "auxiliary"):
        return [], []
    if clothes := appearance_phrase(words, end):
        subject += trimmed(words, clothes)
        steps.append("appearance")
    if mode == "subject":
        for name, find in (("no-position", positions), ("no-relation", relations)):
            rest = _without(words, subject, find(words, subject))
            # "the leftmost" and "second from the left in red" stay whole.
            left = [words[i] for i in rest]
            if rest != subject and stands_alone(left) and names_something(left):
                subject = rest
                steps.append(name)
    elif position := position_phrase(words, subject, end):
        subject = sorted({*subject, *position})
        steps.append("position")
    return subject, steps


def _without(words: list[Word], subject: list[int], dropped: set[int]) -> list[int]:
    """Return the subject without the `dropped` words, and the phrases that may be about these."""
    places = {span[0] for span in spans(SUBJECT_POSITION, words, subject)}
    starts = [
        n
        for n, i in enumerate(subject)
        if not n or words[i].lower in _LINKS or subject[n - 1] in dropped
    ]
    kept: list[int] = []
    for n, end in pairwise([*starts, len(subject)]):
        phrase = [i for i in subject[n:end] if i not in dropped]
        if phrase and (not kept or _is_own(words, range(kept[-1] + 1, phrase[0]), phrase, places)):
            kept += phrase
    return trimmed(words, kept)


def _is_own(words: list[Word], between: range, phrase: list[int], places: set[int]) -> bool:
    """Whether a phrase still describes the subject once the words `between` are gone."""
    lower = [words[i].lower for i in between]
    # The sentence's own verb leads back: "a man with a dog is wearing a hat".
    resumed = not lists.BE.isdisjoint(lower) and lists.RELATIVES.isdisjoint(lower)
    if resumed or not has_noun(words, between):
        return True
    if phrase[0] in places:
        return not is_anothers(words, between)
    if words[phrase[0]].lower not in _LINKS:  # "the second from the left man"
        return True
    return is_worn_by_subject(words, between, [words[i] for i in phrase])


def _sides(words: list[Word], *roles: Role) -> list[int]:
    """Return the indices of each "left" and "right" that has one of these roles."""
    text = " ".join(word.text for word in words)
    return [text.count(" ", 0, side.start) for side in sides_of(text) if side.role in roles]


def _written(words: list[Word], chosen: list[int]) -> str:
    """Join words as they were typed, without the signs at both ends and the "'s" of a verb."""
    texts = []
    for i in chosen:
        text = words[i].text
        if i + 1 < len(words) and not words[i + 1].text and i + 1 not in chosen:
            text = text[: len(text.translate(lists.APOSTROPHES).rsplit("'", 1)[0])]
        texts.append(text)
    text = " ".join(filter(None, texts)).rstrip(_STOPS)
    if text.startswith(tuple(_QUOTES)) and not re.search(f"[{_QUOTES}] ", text):
        text = text.strip(_QUOTES + _STOPS)
    return text


_STOPS = " ,;:.?!…(-–—"
_QUOTES = "\"'“”‘’"
_ORDINAL = any_of(lists.ORDINALS)
_PLACE = any_of(lists.PLACES - {"behind"})
_SIDE = rf"(?:{any_of(lists.PLACE_DEGREES)} )*{_PLACE}(?: {_PLACE}| behind)*"
_FROM = rf"from (?:(?:the )?{_SIDE}|behind)"
_RANK = rf"(?:on|in) (?:the )?(?:{_ORDINAL}|middle) {any_of(lists.RANKS)}"
_FIRST = rf"at (?:the )?{_ORDINAL}(?: position)?"
_AT = rf"(?:in|on|at) (?:the )?{_SIDE}"
# One phrase or several in a row: "in the front on the left".
POSITION = re.compile(
    rf"(?<!\S)(?:{_RANK}|{_FIRST}|{_AT}|{_ORDINAL} {_FROM})(?: {_RANK}| {_AT}| {_FROM})*(?!\S)"
)
# The rest of an ordinal: "third car parking from the left".
COUNTED = re.compile(rf"{POSITION.pattern}|(?<!\S){_FROM}(?!\S)")
_LINKS = (lists.PREPOSITIONS - {"of"}) | lists.WEARING
# In a subject also "the second from the left man" and "man to the right".
SUBJECT_POSITION = re.compile(
    rf"(?<!\S)(?:{_RANK}|{_FIRST}|{_AT}|(?:{_ORDINAL} )?{_FROM}|to (?:the )?{_SIDE})"
    # "on the left and top", but not "on the left and the right dog"
    rf"(?: (?:and|or) (?:the )?{_SIDE}(?=$| {any_of(_LINKS | {'and', 'or', 'of'})} ))*(?!\S)"
)
_CLOTHED = re.compile(r"\S*(?:suit|shirt|coat|wear|dress|jacket|uniform|pants|shorts)")


def spans(pattern: re.Pattern[str], words: list[Word], indices: list[int]) -> list[list[int]]:
    """Return the word indices of each match of `pattern` in the words at `indices`."""
    text = " ".join(words[i].lower for i in indices)
    matches = []
    for match in pattern.finditer(text):
        first = text.count(" ", 0, match.start())
        matches.append(indices[first : first + match.group().count(" ") + 1])
    return matches


def position_phrase(words: list[Word], subject: list[int], cut: int) -> list[int]:
    """Return the position phrase to add to the subject, as indices of words.

    It is at the expression's end, or directly after the verb ("standing on the left and waving").
    Nothing if the subject already has the position, or if a thing follows ("on the left track").
    """
    chosen: list[int] = []
    ordinal = any(words[i].lower in lists.ORDINALS for i in subject)
    no_places = set(_sides(words, *set(Role) - {Role.PLACE}))
    found = spans(COUNTED if ordinal else POSITION, words, list(range(cut, len(words))))
    for span in filter(no_places.isdisjoint, found):
        after = span[-1] + 1
        stands = after == len(words) or (
            not chosen
            and not any(is_head(word) for word in words[cut : span[0]])
            and leaves_position(words, after)
        )
        # "standing second on the left"
        first = span[0] - (words[span[0] - 1].lower in lists.ORDINALS)
        if stands and not is_anothers(words, range(cut, first)):
            chosen = list(range(first, after))
    # "on the left there is a man", but not "on the left of the car there is a man"
    if not chosen and (leading := spans(POSITION, words, list(range(subject[0])))):
        first = leading[0][0]
        if not begins_relation(words, first) and not is_anothers(words, range(first)):
            chosen = leading[0]
    places = {words[i].lower for i in chosen} & (lists.PLACES | lists.ORDINALS)
    return [] if places <= {words[i].lower for i in subject} else chosen


def is_anothers(words: list[Word], between: range) -> bool:
    """Whether a position after these words is not plainly the subject's.

    "in the second seat on the left", "watching the woman on the left".
    """
    return not shares_position(words, between) or any(
        words[i].lower in lists.ORDINALS
        or (begins_relation(words, i) and words[i].lower in lists.NEIGHBOURS)
        for i in between
    )


def leaves_position(words: list[Word], i: int) -> bool:
    """Whether a position phrase that ends before `i` can describe the subject."""
    word = words[i]
    if is_participle(word):
        return not begins_noun(words, i + 1) or word.tag == "VBG"
    return word.lower in {"and", "with", "while", "in", "on"} or begins_relation(words, i)


def appearance_phrase(words: list[Word], cut: int) -> list[int]:
    """Return the clothing after the predicate's verbs, as in "is wearing a red hat"."""

    def is_verb_like(word: Word) -> bool:
        helps = word.lower in lists.AUXILIARIES | lists.RELATIVES
        acts = is_participle(word) or word.tag in lists.VERB_TAGS | {"RB"}
        return (helps or acts) and word.lower not in lists.WEARING

    start = cut + len(list(takewhile(is_verb_like, words[cut:])))
    if start in (cut, len(words)):
        return []
    end = predicate(words, start)[0]
    if words[start].lower in lists.WEARING:
        return list(range(start, end))
    after = range(start + 1, end)
    span = list(takewhile(lambda i: words[i].lower not in lists.PREPOSITIONS, after))
    return [start, *span] if words[start].lower == "in" and is_clothing(words, span) else []


def is_clothing(words: list[Word], span: list[int]) -> bool:
    """Whether the words after "in" are clothes ("a black shirt") or only colours."""
    names = [words[i].lower for i in span]
    if any(listed(name, lists.GARMENTS) or _CLOTHED.fullmatch(name) for name in names):
        return True
    return bool(names) and all(name in COLOURS | lists.CONJUNCTIONS for name in names)


def positions(words: list[Word], subject: list[int]) -> set[int]:
    """Return the subject's words that give a position: "on the left", "left" in "the left ball"."""
    dropped: set[int] = set()
    ends = _LINKS | lists.CONJUNCTIONS
    for span in spans(SUBJECT_POSITION, words, subject):
        dropped.update(span)
        before, rest = subject[: subject.index(span[0])], subject[subject.index(span[-1]) + 1 :]
        # The phrase goes on in "in the middle of the group", but not in "second from left man".
        if stands_alone([words[i] for i in before]):
            dropped.update(takewhile(lambda i: words[i].lower not in ends, rest))
    for i, after in pairwise(subject):
        if is_head(words[i]) or words[after].lower in lists.PREPOSITIONS:
            break
        if words[after].lower in {"naked", "hat", "handed"}:  # "top naked", "left handed"
            continue
        if words[i].lower in lists.PLACE_ADJECTIVES | lists.ORDINALS:
            dropped.add(i)
        # "the second largest dog" is not "the largest dog".
        if words[i].lower in lists.ORDINALS and is_superlative(words[after]):
            dropped.add(after)
            if words[after].lower in {"most", "least"}:
                dropped.add(after + 1)
    return dropped


def is_superlative(word: Word) -> bool:
    """Whether a word is "largest", "most" or the like; the tagger misses some."""
    return word.tag in {"JJS", "RBS"} or (word.lower.endswith("est") and word.tag != "NN")


def relations(words: list[Word], subject: list[int]) -> set[int]:
    """Return the phrases that relate the subject to another thing.

    "on a horse", "in the car", "with a dog"; not "in a hat", "with a tail".
    """
    starts = [n for n, i in enumerate(subject) if n and words[i].lower in _LINKS]
    # "the second to last dog"
    starts = [n for n in starts if [words[i].lower for i in subject[n + 1 : n + 2]] != ["last"]]
    dropped: set[int] = set()
    for n, end in pairwise([*starts, len(subject)]):
        link, rest = words[subject[n]].lower, subject[n + 1 : end]
        names = [words[i].lower for i in rest]
        coloured = any(name in COLOURS for name in names) and names[0] != "the"
        describes = (
            link in lists.WEARING | {"without"}
            or (link == "in" and (coloured or is_clothing(words, rest)))
            or (link == "with" and not any(listed(name, lists.BEINGS) for name in names))
        )
        if not describes:
            dropped.update(subject[n:end])
    return dropped


def locations(words: list[Word], subject: list[int]) -> set[int]:
    """Return where the subject is in an expression without a verb: "ball in the blue bowl"."""
    placed = {i for span in spans(SUBJECT_POSITION, words, subject) for i in span}
    return relations(words, [i for i in subject if i not in placed])
