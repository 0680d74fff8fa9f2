"""Whether a place, a rest or a lack is said of a sentence's subject, or of another noun."""

import re
from itertools import dropwhile, takewhile

from losh.short_text import words as lists
from losh.short_text.negation import denials, written_out
from losh.short_text.openings import opening
from losh.short_text.words import Word, word_set
from losh.video_tool.words.classes import names_class
from losh.video_tool.words.noun_phrases import (
    CLOTHES,
    head_noun,
    noun_phrase,
    singular,
    tagged,
    target_nouns,
)

LACK = re.compile(
    r"(?<!\S)(?:(?:and|but) )?(?:(?:who|that|which) )?"
    r"(?:with ?out|w/?o|(?:(?:with|has|wearing) )?no"
    r"|(?:(?:is|are|does|do) )?not (?:wear|hold|carry|hav|have)(?:ing)?) (?:any )?"
)
LOCATING = word_set("on in at from to of toward towards near by and or but")
"""The place of what follows one of these is the subject's too: "on the top shelf"."""
FIXED = lists.PICTURE | word_set(
    "ground floor grass field sand beach snow road street sidewalk pavement court stage step stair "
    "rock wall fence branch tree bench chair stool couch sofa bed table desk counter shelf plate "
    "room kitchen doorway park station shade water lawn yard garden path bridge roof platform "
    "carpet rug mat blanket armchair bathroom bedroom hall office shop"
)
"""Whoever stands or sits on these is at rest. Anything else may carry them along."""


def is_of_subject(text: str, at: int, locates: bool = False) -> bool:
    """Whether the word at a character of a `written_out` text is said of the subject.

    It is not if it stands before another noun ("his lower leg", "beside a parked car"), or follows
    someone else ("next to the man without a hat").

    Args:
        locates: the word names a place; see `LOCATING`.
    """
    words, i = tagged(text), len(lists.split_words(text[:at]))
    subject, end = noun_phrase(words, opening(words)) if words else ("", 0)
    if not subject or not end < i < len(words) or len(target_nouns(text)) > 1:
        return True
    # A comma, a conjunction, an exception or the sentence's own verb leads back to the subject.
    resumes = [
        k
        for k in range(end, i + 1)
        if words[k - 1].text.endswith(",")
        or words[k].lower in lists.CONJUNCTIONS
        or (words[k].lower in lists.BE and words[k - 1].lower not in lists.RELATIVES)
    ]
    if any(i in one.span[2:] and not one.of_phrase for one in denials(words)):
        return True
    for k in range(max(resumes, default=end), i):
        if words[k].lower == "the" or (words[k].tag == "DT" and not locates):
            other, stop = noun_phrase(words, k)
            is_rival = other == subject or names_class((other,), "person")
            if is_rival and stop <= i and words[k - 1].lower not in {"of", "and", *lists.BE}:
                return False
    return not _describes_another(words, i, locates)


def _describes_another(words: list[Word], i: int, locates: bool) -> bool:
    """Whether a word stands between a later noun and its article."""
    start = i - len([*takewhile(lambda word: word.tag == "JJ", reversed(words[:i]))])
    after = next(dropwhile(lambda word: word.tag == "JJ", words[i + 1 :]), None)
    if start < 2 or words[start - 1].tag != "DT" or not after or after.tag not in lists.NOUN_TAGS:
        return False
    return not (locates and words[start - 1].lower == "the" and words[start - 2].lower in LOCATING)


def may_be_carried(text: str, at: int) -> bool:
    """Whether a posture at this character is one on something that may move."""
    match = re.match(r"(?:stand|sit|seat|lying)\w* (?:on|in) (?:top of |the back of )?", text[at:])
    words = tagged(text[at + match.end() :]) if match else []
    if len(words) < 2 or words[0].tag != "DT" or words[1].lower in {"parked", *lists.PLACES}:
        return False
    support = singular(head_noun(noun_phrase(words, 0)[0]))
    return bool(support) and support not in FIXED | CLOTHES


def split_lack(sentence: str) -> tuple[str, str]:
    """Return ("a man on the left", "a red hat") of "a man without a red hat on the left".

    "No hat" and "who is not wearing a hat" are read alike. The second text is empty, and the first
    the sentence, unless it names its subject and then denies one noun. What someone else lacks is
    in neither text.
    """
    if not LACK.search(written := written_out(sentence)):
        return sentence, ""
    words = tagged(written)
    text = "".join(f"{word.lower} " for word in words)
    if len(denials(words)) != 1 or not (match := LACK.search(text)):
        return sentence, ""
    start, first = (text.count(" ", 0, at) for at in match.span())
    noun, end = noun_phrase(words, first)
    after = [word.lower for word in words[end:]]
    if not (start and noun) or after[:1] in (["or"], ["nor"], ["of"]):
        return sentence, ""
    kept = [word.lower for word in words[:start]] + after[after == ["on"] :]
    is_own = words[start - 1].text.endswith(",") or is_of_subject(text, match.start())
    return " ".join(kept), " ".join(word.lower for word in words[first:end] if is_own)
