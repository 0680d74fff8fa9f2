"""Masks of all but an object: --invert, "everything except X" and "the background"."""

import re
from collections.abc import Generator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

import numpy as np

from losh.short_text.words import ANIMALS, BEINGS
from losh.video_tool.candidates.candidate import Ranking
from losh.video_tool.predict.clips import Clip
from losh.video_tool.predict.masked import MaskedFrame
from losh.video_tool.predict.settings import Expression
from losh.video_tool.sentences.grammar import parse
from losh.video_tool.words import noun_phrases

if TYPE_CHECKING:
    from losh.video_tool.zero_shot.model import CandidateModel

FOREGROUND = "all people and all animals"
"""What "the background" leaves out where no other sentence says it (our choice)."""
KINDS = (Expression("a person", "a person"), Expression("an animal", "an animal"))
SURE = 0.5
"""A detector's confidence from which a candidate of KINDS is in the foreground (our choice)."""
SAY_WHAT = 'to choose what is left out, name it and add --invert: "the car" --invert'


@dataclass
class Subjects:
    """What the model looks for, and how its masks become those of the user's sentences."""

    sentences: Sequence[str]
    invert: bool
    searched: list[str] = field(default_factory=list)
    """The sentences for the model."""
    places: list[int] = field(default_factory=list)
    """For each of `searched`, its place among `sentences`."""
    inverted: set[int] = field(default_factory=set)
    """The places of the sentences that mean all but what is searched for them."""
    lines: list[str] = field(default_factory=list)
    """What to tell the user."""

    @classmethod
    def of(cls, sentences: Sequence[str], invert: bool, is_general: bool) -> Subjects:
        """Read the sentences.

        Args:
            invert: give one mask, of all that no sentence means.
            is_general: whether the model can look for FOREGROUND.
        """
        self, objects = cls(sentences, invert), [*map(inverse_of, sentences)]
        for place, (sentence, other) in enumerate(zip(sentences, objects, strict=True)):
            if other == "" and None in objects:
                self.lines.append(f'"{sentence}" is all that the other sentences do not mean')
                continue
            if other == "" and not is_general:
                self.lines.append(f'this model takes "{sentence}" for an object; {SAY_WHAT}')
                other = None
            elif other == "":
                self.lines.append(f'"{sentence}" is all but people and animals; {SAY_WHAT}')
                other = FOREGROUND
            elif other and is_general and inverse_of(other) == "":
                self.lines.append(f'"{sentence}" is taken for people and animals')
                sentence, other = FOREGROUND, None
            elif other:
                self.lines.append(f'"{sentence}" is the inverse of "{other}"')
            self.inverted |= {place} if other else set()
            self.searched.append(other or sentence)
            self.places.append(place)
        return self

    def of_searched[Item](self, values: Sequence[Item]) -> list[Item]:
        """Of one value per sentence, return one per searched sentence."""
        return [values[place] for place in self.places]

    def named(self, searched: Sequence[Expression]) -> list[Expression]:
        """Return an expression for each mask that `apply` gives."""
        if self.invert:
            text = f"everything except {' and '.join(self.sentences)}"
            if len(self.sentences) == len(self.inverted) == 1:
                text = self.searched[0]
            return [Expression(text, text)]
        shorts = {place: one.short for place, one in zip(self.places, searched, strict=True)}
        return [
            Expression(text, text if place in self.inverted else shorts.get(place, text))
            for place, text in enumerate(self.sentences)
        ]

    def apply(self, stream: Generator[MaskedFrame]) -> Generator[MaskedFrame]:
        """Turn the model's masks into the sentences'. An inverse has its objects' lowest score."""
        plain = [i for i, place in enumerate(self.places) if place not in self.inverted]
        with closing(stream):
            for masked in stream:
                if len(plain) == len(self.sentences) and not self.invert:
                    yield masked
                    continue
                # What is not searched is the background.
                masks = np.repeat(
                    ~masked.masks[plain].any(0, keepdims=True), len(self.sentences), 0
                )
                scores = np.full(len(masks), masked.scores[plain].min(initial=1), np.float32)
                masks[self.places], scores[self.places] = masked.masks, masked.scores
                masks[[*self.inverted]] ^= True
                if self.invert:
                    masks, scores = (
                        ~np.logical_or.reduce(masks, keepdims=True),
                        scores.min(keepdims=True),
                    )
                streams = None if masked.streams is None else masks[:, None]
                kept = [] if self.invert else [i for i in plain if i in masked.parts]
                parts = {self.places[i]: masked.parts[i] for i in kept}
                yield replace(masked, masks=masks, scores=scores, streams=streams, parts=parts)


def rank(model: "CandidateModel", clip: Clip, expressions: Sequence[Expression]) -> list[Ranking]:
    """Rank each searched sentence's candidates; of FOREGROUND, all sure ones are chosen."""
    groups = [KINDS if one.long == FOREGROUND else (one,) for one in expressions]
    found = iter(model.propose(clip, [one for group in groups for one in group]))
    return [_joined([next(found) for _ in KINDS]) if g is KINDS else next(found) for g in groups]


def _joined(rankings: Sequence[Ranking]) -> Ranking:
    """Rank the candidates of several kinds by the detector's confidence, where there is one."""
    candidates, scores = [], []
    for ranking in rankings:
        for place, one in enumerate(ranking.options):
            is_chosen = float(place < len(ranking.chosen))
            candidates.append(one)
            confidence = max((region.confidence for region in one.regions), default=is_chosen)
            # A trained chooser's options are all objects of the scene.
            is_other = one.cues.get("classed") and one.label not in ANIMALS | BEINGS
            scores.append(one.cues.get("found", 0.0) if is_other else confidence)
    sure = [place for place, score in enumerate(scores) if score >= SURE]
    return Ranking.of(FOREGROUND, candidates, scores, sure)


def inverse_of(sentence: str) -> str | None:
    """Return X of "everything except X", "" of "the background", and None of other sentences.

    "All but the two largest" is none: it means the other things of their kind.
    """
    inverse = noun_phrases.inverse_of(sentence)
    if inverse and not re.search(r"(?i)thing\b|whole|entire", sentence.rpartition(inverse)[0]):
        excepted = (one for phrase in parse(sentence).phrases for one in phrase.exceptions)
        return None if any(one.geometry for one in excepted) else inverse
    return inverse
