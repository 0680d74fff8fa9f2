"""Whether words that the head ignores could change a mask, so that it refuses the sentence (ours).

A description picks among objects, and so does no harm where there is nothing to pick from. A
threshold, a negation or a misread wording may also rule out the only object.
"""

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace

from losh.short_text.negation import denials
from losh.video_tool.candidates.candidate import FoundObject, Ranking
from losh.video_tool.sentences.grammar import parse
from losh.video_tool.sentences.meaning import Degree, Phrase
from losh.video_tool.trained_head.requests import Request
from losh.video_tool.words.noun_phrases import tagged

_NUMBER = r"\d[\d.,]*"
_THRESHOLD = re.compile(
    rf"\S*[<>=≤≥%]\S*|\b(?:px|pixels?|percent\w*|per cent|(?:twice|times|half) (?:as|the))\b"
    rf"|\b(?:than|under|over|above|below|between|within|least|most|up to|exceed\w*) {_NUMBER}\S*"
    rf"|\b{_NUMBER} ?(?:px|[cmnuµμ]m|microns?|or (?:more|less|fewer))\b"
    rf"|\b(?:area|diameter|radius|ratio|size|width|height|length|speed) (?:of |is )?{_NUMBER}"
)
_SUBJECT = re.compile(r"(?:(?!\b(?:that|which|who|whose)\b).)*?(?= (?:is|are) )")
"""What precedes the main verb."""


@dataclass(frozen=True)
class Refusal(Ranking):
    """The ranking of a refused sentence: nothing is chosen."""

    reason: str = field(kw_only=True)


@dataclass(frozen=True)
class Refused(FoundObject):
    """A refused sentence in one frame; see `losh.inference.interface.refusal_of`."""

    refusal: str = field(kw_only=True)


def could_change(sentence: str, request: Request, count: Callable[[Phrase, Phrase], int]) -> bool:
    """Whether a sentence might get another mask if all its words were understood.

    Args:
        count: how many objects of one of `request.parts` another phrase takes.
    """
    words, subjects = {*request.ignored_words}, request.read.phrases
    if request.read.misread or has_threshold(sentence, words) or _is_denied(sentence, words):
        return any(count(one, Phrase(one.kind)) for one in subjects)
    if _only_comments(sentence, words):
        return False
    landmarks = [one for one, part in request.parts.items() if part.unknown]
    return any(count(one, _rivals(one)) > one.least_objects for one in {*subjects, *landmarks})


def has_threshold(sentence: str, words: Collection[str]) -> bool:
    """Whether any of the words is part of a threshold: "under 30 pixels", but not "number 30"."""
    found = _THRESHOLD.findall(" ".join(sentence.lower().split()))
    return any(word.strip(".,") in words for one in found for word in one.split())


def _is_denied(sentence: str, words: Collection[str]) -> bool:
    tokens = tagged(sentence)
    return any(tokens[i].lower in words for one in denials(tokens) for i in one.span)


def _only_comments(sentence: str, words: Collection[str]) -> bool:
    """Whether the words all follow a subject that names its rank: "the lowest cell is dividing"."""
    if not (words and (subject := _SUBJECT.match(sentence.lower()))):
        return False
    is_ranked = all(one.is_ranked for one in parse(subject[0]).phrases)
    return is_ranked and not any(word.lower in words for word in tagged(subject[0]))


def _rivals(phrase: Phrase) -> Phrase:
    """Return a phrase that takes one object more, if one more fits what was understood.

    "On the left" leaves out the objects on the right. "The leftmost" leaves out none, since it may
    be the leftmost of those that the ignored words describe.
    """
    loose = (Degree(phrase.order),) if phrase.order and not phrase.is_ranked else ()
    return replace(
        phrase,
        conditions=(*phrase.conditions, *loose),
        count=phrase.least_objects + 1,
        order=None,
        ranks=(),
        per="",
    )
