"""What the trained head is asked for a sentence, from the phrases that it was taught (ours)."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from losh.masking.trained_head.subjects import Pair, Subject
from losh.masking.trained_head.words import Description, describe, kind_of, kinds_meant, phrases_for
from losh.short_text.colours import BASIC_COLOURS
from losh.short_text.wording import count_of


@dataclass(frozen=True)
class Drawing:
    """A mask: what any of some taught phrases describes, and none of some others."""

    shown: tuple[Pair, ...]
    barred: tuple[Pair, ...] = ()

    def probability(self, maps: Mapping[Pair, np.ndarray]) -> np.ndarray:
        """Return it from the probabilities of each phrase, [H, W] each."""
        shown = np.max([maps[pair] for pair in self.shown], 0)
        return np.min([shown, *(1 - maps[pair] for pair in self.barred)], 0)


@dataclass(frozen=True)
class Request:
    """How a sentence is answered."""

    said: Description
    drawing: Drawing
    is_whole: bool
    """Whether all of the drawing is the one answer. Else it is parted, and the chooser is asked."""
    like: Drawing | None = None
    """All objects of its kind, if they may be more than the drawing: a user can pick them."""
    unknown: tuple[str, ...] = ()
    """The sentence's own words that the drawing ignores."""

    @property
    def by_looks(self) -> bool:
        """Whether a colour is among them, which the chooser can judge."""
        return not BASIC_COLOURS.isdisjoint(self.unknown)

    @property
    def sentences(self) -> tuple[Pair, ...]:
        """What the head is asked."""
        return self.drawing.shown


class Vocabulary:
    """The phrases of a model file's subjects. Those of format 5 are whole training sentences."""

    def __init__(self, subjects: Mapping[str, Subject]) -> None:
        self.subjects = subjects
        self.kinds = {name: kind_of(f"the {name}") or name for name in subjects}
        self.kinds |= {name: name for name, one in subjects.items() if one.whole is not None}
        self.taught = {
            name: [describe(long, self.kinds[name]) for long, _ in one.sentences]
            for name, one in subjects.items()
        }

    def subjects_of(self, sentence: str) -> list[str]:
        """Return the subjects that a sentence names; none if it names anything else."""
        for name, one in self.subjects.items():
            if any(long == sentence for long, _ in one.sentences):
                return [name]
        # Format 5 may hold a kind twice, as "nuclei" and "nucleus".
        names = {
            self.kinds[n]: n for n in sorted(self.subjects, key=lambda n: self.subjects[n].pays)
        }
        known = {k: set().union(*(one.words for one in self.taught[n])) for k, n in names.items()}
        return [names[kind] for kind in kinds_meant(sentence, known)]

    def request(self, sentence: str, names: Sequence[str]) -> Request:
        """Return how a sentence about these subjects is answered."""
        first, *others = (self._request(sentence, name) for name in names)
        for other in others:
            shown, barred = (
                (*getattr(first.drawing, key), *getattr(other.drawing, key))
                for key in ("shown", "barred")
            )
            unknown = tuple(w for w in first.unknown if w in other.unknown)
            is_whole = first.is_whole and other.is_whole
            first = Request(first.said, Drawing(shown, barred), is_whole, None, unknown)
        return first

    def _request(self, sentence: str, name: str) -> Request:
        subject, taught, kind = self.subjects[name], self.taught[name], self.kinds[name]
        said = describe(sentence, kind)
        if kind_of(sentence).split()[-1:] not in ([], kind.split()[-1:]):  # by another noun
            said = replace(describe(sentence), kind=kind)

        def drawing(*indices: Sequence[int]) -> Drawing:
            return Drawing(*(tuple(subject.sentences[i] for i in some) for some in indices))

        like = drawing(*phrases_for(Description(kind, ()), taught)) if subject.several else None
        placed = (i for i, one in enumerate(taught) if said.where and one.meaning == said.meaning)
        verbatim = (i for i, (long, _) in enumerate(subject.sentences) if long == sentence)
        if same := [*(verbatim if subject.whole is None else ()), *placed]:
            return Request(said, drawing(same[:1]), True, like)
        shown, barred = phrases_for(said, taught)
        read = {word for i in (*shown, *barred) for word in (*taught[i].own, *taught[i].denied)}
        unknown = tuple(word for word in (*said.own, *said.denied) if word not in read)
        own = drawing(shown, barred)
        request = Request(said, own, False, like if like != own else None, unknown)
        if said.where or count_of(sentence) or request.by_looks:
            return request
        if not subject.several:
            return replace(request, is_whole=True)
        was_whole = all(long in (subject.whole or ()) for long, _ in own.shown)
        return replace(request, is_whole=was_whole and not said.several)
