"""What the trained head is asked for a sentence, from the phrases that it was taught (ours)."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from losh.short_text.colours import BASIC_COLOURS
from losh.video_tool.sentences.meaning import Phrase, Sentence
from losh.video_tool.sentences.tokens import APPEARANCE_WORDS
from losh.video_tool.sentences.unparsed import parse_whole_clauses
from losh.video_tool.trained_head.subjects import Pair, Subject
from losh.video_tool.trained_head.words import (
    Description,
    describe,
    described,
    kind_of_name,
    kinds_meant,
    kinds_named,
    names_in,
    phrases_for,
    unseen,
)


@dataclass(frozen=True)
class MaskQuery:
    """A mask: what any of some taught phrases describes, and none of some others."""

    shown: tuple[Pair, ...]
    excluded: tuple[Pair, ...] = ()

    def probability(self, maps: Mapping[Pair, np.ndarray]) -> np.ndarray:
        """Return it from the probabilities of each phrase, [H, W] each."""
        shown = np.max([maps[pair] for pair in self.shown], 0)
        return np.min([shown, *(1 - maps[pair] for pair in self.excluded)], 0)


@dataclass(frozen=True)
class Request:
    """How a sentence is answered."""

    description: Description
    query: MaskQuery
    is_whole: bool
    """Whether the query's whole mask is the one answer. Else it is split, and geometry decides."""
    like: MaskQuery | None = None
    """All objects of its kind, if they may be more than the query's: a user can pick them."""
    unknown: tuple[str, ...] = ()
    """The sentence's own words that the query ignores."""
    read: Sentence = field(default=Sentence(()), compare=False)
    """How it was read; without phrases if the head was taught all of it."""
    parts: Mapping[Phrase, "Request"] = field(default_factory=dict, compare=False)
    """The request for each phrase, landmark and exception of a trained kind."""

    @property
    def needs_chooser(self) -> bool:
        """Whether a colour is among them, which the chooser can judge."""
        return not BASIC_COLOURS.isdisjoint(self.unknown)

    @property
    def _unjudged(self) -> list[str]:
        """The unknown words but a subject's colour, which the chooser judges."""
        is_judged = any(self.parts[phrase].needs_chooser for phrase in self.read.phrases)
        return [word for word in self.unknown if not (is_judged and word in BASIC_COLOURS)]

    @property
    def ignored_words(self) -> list[str]:
        """The words that are unknown or unread."""
        return " ".join([*self._unjudged, *self.read.unread]).split()

    @property
    def ignored(self) -> list[str]:
        """Says which words have no effect."""
        unseen = [f'training has not seen "{" ".join(self._unjudged)}"'] if self._unjudged else []
        return [*unseen, *self.read.ignored]


class Vocabulary:
    """The phrases of a model file's subjects."""

    def __init__(self, subjects: Mapping[str, Subject]) -> None:
        self.subjects = subjects
        self.kinds = {name: kind_of_name(name) for name in subjects}
        self.kinds |= {name: name for name, one in subjects.items() if one.whole is not None}
        self.taught = {
            name: [describe(long, self.kinds[name]) for long, _ in one.sentences]
            for name, one in subjects.items()
        }
        # Two subjects may be of one kind, as "nuclei" and "nucleus".
        by_use = sorted(subjects, key=lambda name: subjects[name].uses_head)
        self._names = {self.kinds[name]: name for name in by_use}
        self._known = {
            kind: set().union(*(one.words for one in self.taught[name]))
            for kind, name in self._names.items()
        }

    def subjects_of(self, sentence: str) -> list[str]:
        """Return the subjects that a sentence names; none if it names anything else."""
        for name, one in self.subjects.items():
            if any(long == sentence for long, _ in one.sentences):
                return [name]
        return [self._names[kind] for kind in kinds_meant(sentence, self._known)]

    def request(self, sentence: str, names: Sequence[str]) -> Request:
        """Return how a sentence about these subjects is answered."""
        if taught := self._taught(sentence, names):
            return taught
        own = (f"{self.kinds[n]} {' '.join(one.words)}" for n in names for one in self.taught[n])
        appearance = APPEARANCE_WORDS & {*" ".join(own).split()}
        nouns = names_in(sentence, self._known)
        first = self._of_reading(parse_whole_clauses(sentence, appearance, nouns), names)
        if not (unseen := {*first.unknown} - BASIC_COLOURS):  # the chooser judges colours
            return first
        rest = self._of_reading(parse_whole_clauses(sentence, appearance, nouns, unseen), names)
        return replace(rest, unknown=first.unknown)

    def _of_reading(self, read: Sentence, names: Sequence[str]) -> Request:
        parts: dict[Phrase, Request] = {}
        for phrase in read.phrases:
            kinds = [self._names[kind] for kind in kinds_named(phrase, self._known)]
            subjects = kinds if len(names) > 1 and kinds else names
            parts[phrase] = _joined([self._request(phrase, name) for name in subjects])
            for part in (part for part in phrase.parts() if part not in parts):
                kinds = kinds_named(part, self._known)
                named = [self._names[kind] for kind in kinds] if part.kind else subjects
                if named and all(self.subjects[n].uses_head or n in names for n in named):
                    parts[part] = _joined([self._request(part, name) for name in named])
        whole = _joined([parts[phrase] for phrase in read.phrases])
        unknown = dict.fromkeys(word for one in parts.values() for word in one.unknown)
        return replace(whole, unknown=tuple(unknown), read=read, parts=parts)

    def _taught(self, sentence: str, names: Sequence[str]) -> Request | None:
        """Return the request for a sentence that the head has learnt whole, with its place."""
        name = names[0]
        subject, description = self.subjects[name], describe(sentence, self.kinds[name])
        same = [
            pair
            for pair, one in zip(subject.sentences, self.taught[name], strict=True)
            if (description.where and one.meaning == description.meaning)
            or (pair[0] == sentence and subject.whole is None)
        ]
        if len(names) > 1 or not same:
            return None
        same.sort(key=lambda pair: pair[0] != sentence)
        return Request(description, MaskQuery((same[0],)), True, self._like(name))

    def _like(self, name: str) -> MaskQuery | None:
        subject, bare = self.subjects[name], Description(self.kinds[name], ())
        shown = tuple(subject.sentences[i] for i in phrases_for(bare, self.taught[name])[0])
        return MaskQuery(shown) if subject.several else None

    def _request(self, phrase: Phrase, name: str) -> Request:
        subject, taught, like = self.subjects[name], self.taught[name], self._like(name)
        description = described([phrase], self.kinds[name])
        indices = phrases_for(description, taught)
        own = MaskQuery(*(tuple(subject.sentences[i] for i in some) for some in indices))
        unknown = unseen(description, [taught[i] for some in indices for i in some])
        request = Request(description, own, False, like if like != own else None, unknown)
        if description.where or phrase.count or request.needs_chooser:
            return request
        if not subject.several:
            return replace(request, is_whole=True)
        was_whole = all(long in (subject.whole or ()) for long, _ in own.shown)
        return replace(request, is_whole=was_whole and not description.several)


def _joined(requests: Sequence[Request]) -> Request:
    """Return the request for all that any of some requests masks."""
    if len(requests) == 1:
        return requests[0]
    shown = tuple(dict.fromkeys(pair for one in requests for pair in one.query.shown))
    excluded = tuple(dict.fromkeys(pair for one in requests for pair in one.query.excluded))
    unknown = tuple(w for w in requests[0].unknown if all(w in one.unknown for one in requests))
    is_whole = all(one.is_whole for one in requests) and not excluded
    return Request(requests[0].description, MaskQuery(shown, excluded), is_whole, None, unknown)
