"""Find the negations of an expression, and the words that each denies."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from losh.short_text import words as lists
from losh.short_text.words import Word, is_head, is_participle

EXCEPT = (
    r"(?:except(?:ing)?|excluding|(?:apart|aside) from|other than|with the exception of)(?: for)?"
)
# "not" denies the rest of its clause, "without" a noun phrase. "no 7" is a number, and "why do not
# you" a request.
NEGATION = re.compile(
    rf"(?<![\w'])(?:(?P<clause>not(?! (?:you|we)\b)|never|neither|nor|no longer|unlike|{EXCEPT}"
    r"|(?:instead of|rather than|as opposed to)|(?P<but>but|besides))"
    r"|(?P<phrase>with ?out|w/?o|no[ -]one|nobody|nothing(?! but)|none|nowhere|non"
    r"|no(?!\.? ?\d)))(?![\w'])"
)
# "but" and "besides" are exceptions only in "all but", "every dog but the black one".
EVERY = re.compile(r"\b(?:all|(?:every|any)(?:one|body|thing|where)?) (?:(?!but )\S+ ){0,3}$")
EXCEPTED = re.compile(r" (?:the|this|that|these|those|for|one|him|her|his)\b")
CONTRACTED = re.compile(
    r"\b(is|are|was|were|do|does|did|has|have|had|could|would|should|must|ca|wo|ai)n'?t\b"
    r"|\b(can)not\b"
)
POSITIVE = {
    **dict.fromkeys(["without", "with out", "w/o", "wo"], "with"),
    **dict.fromkeys(["no one", "no-one", "nobody"], "someone"),
    **{"nothing": "something", "none": "some", "nowhere": "somewhere", "nor": "or"},
}


@dataclass(frozen=True)
class Denial:
    """A negation and what it denies, as indices of words; `of_phrase` for "without" and "no"."""

    span: range
    of_phrase: bool


def is_negated(sentence: str) -> bool:
    """Whether a sentence has a negation or an exception: "isn't", "without", "other than"."""
    return any(negations(written_out(sentence)))


def affirmed(sentence: str) -> str:
    """Return a sentence in lower case without its negations, for a matcher that cannot read them.

    "the man who isn't in black" gives "the man who is in black", and "without" gives "with".
    """
    text = written_out(sentence)
    found = list(negations(text))
    for match in reversed(found):
        rest = text[match.end() :].removeprefix("-")
        text = f"{text[: match.start()]}{POSITIVE.get(match[0], '')} {rest}"
    text = re.sub(r" (?=[,.;:!?)])|(?<=\() ", "", " ".join(text.split()))
    return text if found and text else sentence.lower()


def written_out(sentence: str) -> str:
    """Return a sentence in lower case, with "is not" for "isn't"."""

    def two_words(match: re.Match[str]) -> str:
        stem = match[1] or match[2]
        return f"{lists.STEMS.get(stem, stem)} not"

    return CONTRACTED.sub(
        two_words, " ".join(sentence.lower().translate(lists.APOSTROPHES).split())
    )


def negations(text: str) -> Iterator[re.Match[str]]:
    """Yield the matches of `NEGATION` that deny something, in a `written_out` text."""
    for match in NEGATION.finditer(text):
        if match["but"]:
            every = EVERY.search(text, 0, match.start())
            if not (every and (every[0].count(" ") == 1 or EXCEPTED.match(text, match.end()))):
                continue
        yield match


def denials(words: list[Word]) -> list[Denial]:
    """Return the negations of a tagged expression, in order.

    "non-black" is none: it is kept or dropped as one word.
    """
    text = " ".join(word.lower for word in words)
    found = []
    for match in negations(text):
        if not text.startswith("-", match.end()):
            start = text.count(" ", 0, match.start())
            end = (_phrase_end if match["phrase"] else _clause_end)(words, start)
            found.append(Denial(range(start, end), bool(match["phrase"])))
    return found


def _phrase_end(words: list[Word], start: int) -> int:
    """Return where "without a hat" ends: at a comma, or at a verb or an article after its noun."""
    named = False
    for i in range(start + 1, len(words)):
        before, word = words[i - 1], words[i]
        named = named or (i > start + 1 and is_head(before))
        if before.text.endswith(tuple(",;:.")) and (named or word.lower in lists.DETERMINERS):
            return i
        acts = is_participle(word) or word.tag in lists.VERB_TAGS - {"VBN"}
        begins = word.lower in lists.DETERMINERS and is_head(before)
        if named and word.lower not in lists.PLACES and (acts or begins):
            return i
    return len(words)


def _clause_end(words: list[Word], start: int) -> int:
    """Return where the expression affirms again: after "but", or at another noun phrase.

    That is the end if in doubt: a word too few does no harm, and a denied one does.
    """
    named = any(map(is_head, words[:start]))
    if [word.lower for word in words[start : start + 2]] in (["not", "only"], ["not", "just"]):
        return len(words)
    for i in range(start + 2, len(words)):
        before, word = words[i - 1], words[i]
        # "the dog not on the left but on the right" goes on; "not the dog but the cat" begins.
        if before.lower == "but" and named != (word.lower in lists.DETERMINERS):
            return i
        lists_more = any(w.lower in {"or", "nor", "and"} for w in words[i:])
        opens = not named and words[start].lower == "not" and not lists_more
        if opens and before.text.endswith(tuple(",;:.")) and word.lower in lists.DETERMINERS:
            return i
    return len(words)
