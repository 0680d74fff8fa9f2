"""A model of `train.fallback`: the trained head where it helps, and losh_sam2 elsewhere (ours).

The head is one more detector of losh_sam2. So picks, boxes, points and all outputs treat its
objects like any other.
"""

import shlex
import sys
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property, partial
from pathlib import Path
from typing import Any

from losh.core.media.masks import decode, share_within
from losh.core.media.videos import Picture, StoredVideo, Video, unclipped_frames
from losh.core.runtime.files import read_json
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.limits import excerpt
from losh.errors import UserError
from losh.networks.pretrained.weights import find_weights
from losh.short_text.words import READ
from losh.video_tool.candidates.candidate import Candidate, Expressions, FoundObject, Ranking
from losh.video_tool.candidates.selection import Selection, select
from losh.video_tool.candidates.trained import TrainedChooser
from losh.video_tool.sentences.meaning import IGNORED, Phrase
from losh.video_tool.trained_head.choosing import choose
from losh.video_tool.trained_head.detection import detect
from losh.video_tool.trained_head.instances import count_large_components
from losh.video_tool.trained_head.refusal import Refusal, Refused, could_change, has_threshold
from losh.video_tool.trained_head.requests import Request, Vocabulary
from losh.video_tool.trained_head.scaling import is_in_domain
from losh.video_tool.trained_head.subjects import Subject
from losh.video_tool.trained_head.tiled_tracker import TiledTracker
from losh.video_tool.trained_head.untrained import stored_answers
from losh.video_tool.trained_head.words import Embed, kind_of, synonym_of, with_aliases
from losh.video_tool.words.classes import class_of
from losh.video_tool.zero_shot.find import Searches
from losh.video_tool.zero_shot.losh_sam2 import LoshSam2

SAME_FOR_SIGLIP, SAME_FOR_WORDS = 0.835, 0.5
"""Cosines from which a note offers an alias, for SigLIP and for the chooser's word encoder.
"Vocal cord" reaches both with "vocal fold", and "tongue" neither."""
CHUNK = 8
"""Frames at once for the head, whose masks do not depend on that number."""


@dataclass(frozen=True)
class HeadWithFallback(LoshSam2):
    """See the module.

    Attributes:
        network: None leaves every sentence to losh_sam2.
        record: the model file's entry `fallback`.
        stored: data/candidates/D, where losh_sam2's answers for a dataset's videos wait.
        scratch: keeps its searches of the videos that are missing there.
        finds_landmarks: False: answer without a landmark that only losh_sam2 could find.
        strict: raise a UserError where a note would tell of a guess, or of losh_sam2's answer.
    """

    network: TiledTracker | None = field(default=None, kw_only=True)
    record: dict[str, Any] = field(default_factory=dict, kw_only=True)
    stored: Path | None = field(default=None, kw_only=True)
    scratch: Path = field(default=SCRATCH, kw_only=True)
    finds_landmarks: bool = field(default=True, kw_only=True)
    strict: bool = field(default=False, kw_only=True)

    @cached_property
    def subjects(self) -> dict[str, Subject]:
        """All that training has seen, by name."""
        return {name: Subject.read(one) for name, one in self.record["subjects"].items()}

    @cached_property
    def learnt(self) -> list[str]:
        """The subjects for which the head answers."""
        return [name for name, one in self.subjects.items() if one.uses_head]

    @property
    def description(self) -> str:
        """See CandidateModel."""
        learnt, other = ", ".join(self.learnt), super().description
        return (
            f"trained for: {learnt}; else {other}" if learnt else f"{other}; training did not help"
        )

    def start[F: Picture](
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """See Tracker. A refused sentence gets empty masks that say why."""
        own = self.by_head(video, [long for long, _ in sentences])
        rankings = self._with_others(video, sentences, own)
        refused = {}
        for place, one in enumerate(rankings):
            if isinstance(one, Refusal):
                refused[place] = Refused(0.0, [], refusal=one.reason)
            elif not one.fits:
                self._note(one.nothing_fits("pass candidates(...).pick(1) to track() to take it"))
        for frame, found in self.follow(video, [one.chosen for one in rankings]):
            yield frame, [refused.get(place, one) for place, one in enumerate(found)]

    def halved(self, frames: int) -> tuple[HeadWithFallback, int] | None:
        """See ChunkedTracker."""
        found = self.network.halved(frames) if self.network else None
        return found and (replace(self, network=found[0]), found[1])

    def propose(self, video: Video, sentences: Expressions) -> list[Ranking]:
        """See CandidateModel. The head's candidates are tracked already.

        Raises:
            UserError: it refuses a sentence; see `by_head`.
        """
        own = self.by_head(video, [long for long, _ in sentences])
        for one in own.values():
            if isinstance(one, Refusal):
                raise UserError(one.reason)
        return self._with_others(video, sentences, own)

    def _with_others(
        self, video: Video, sentences: Expressions, own: dict[str, Ranking]
    ) -> list[Ranking]:
        others = [pair for pair in sentences if pair[0] not in own]
        untrained = iter(self._untrained(video, others) if others else ())
        return [own.get(long) or next(untrained) for long, _ in sentences]

    def _requests(self, video: Video, sentences: Sequence[str]) -> dict[str, Request]:
        """Return what the head is asked for those of the sentences that it answers in a video."""
        if self.strict:
            self.check_wording(sentences)
        if self.network is None or not self.learnt:
            return {}
        vocabulary, requests = Vocabulary(self.subjects), {}
        in_domain = is_in_domain(self.network, self.record, video)
        for sentence in dict.fromkeys(sentences):
            text = with_aliases(sentence, self._aliases)
            names = vocabulary.subjects_of(text)
            if not names and in_domain and self.stored is None:
                why = f"no training sentence has its subject{self._alias_for(text)}"
                self._note(f'{self.name} masks "{sentence}": {why}')
            if not names or not {*names} <= {*self.learnt}:
                continue
            if not in_domain and self.strict:
                what = "the clip looks unlike the training clips, so the trained head cannot answer"
                raise UserError(what, "Train on such clips, or leave out --strict")
            if not in_domain:
                self._note(f'{self.name} masks "{sentence}": the training clips look different')
                continue
            requests[sentence] = request = vocabulary.request(text, names)
            for note in request.read.doubts:
                self._note(f'"{sentence}": {note}')
        return requests

    def is_cut(self, sentence: str) -> bool:
        """See CandidateModel. The head's subjects are read by the grammar, which takes more."""
        names = Vocabulary(self.subjects).subjects_of(with_aliases(sentence, self._aliases))
        if names and {*names} <= {*self.learnt}:
            return len(sentence.split()) > READ
        return super().is_cut(sentence)

    @property
    def _aliases(self) -> dict[str, str]:
        return self.params.aliases or {}

    def check_wording(self, sentences: Sequence[str]) -> None:
        """Refuse what strict mode can refuse without a video.

        Raises:
            UserError: a word would be ignored or guessed, or left to losh_sam2.
        """
        vocabulary = Vocabulary(self.subjects)
        trained = f"trained subjects: {', '.join(self.learnt) or 'none'}"
        for sentence in sentences:
            text = with_aliases(sentence, self._aliases)
            if not (names := vocabulary.subjects_of(text)) or not {*names} <= {*self.learnt}:
                raise _refusal(sentence, f'"{kind_of(text) or text}" is not among the {trained}')
            request = vocabulary.request(text, names)
            unread = request.read.unread
            if unread := (*(word for word in request.unknown if word not in unread), *unread):
                why = f'"{" ".join(unread)}" is not understood{_advice(sentence, request)}'
                raise _refusal(sentence, why)
            for part in (part for one in request.read.phrases for part in one.parts()):
                if part not in request.parts:
                    raise _refusal(sentence, f'"{part.text}" is not among the {trained}')
            if request.read.guesses:
                raise _refusal(sentence, "; ".join(request.read.guesses))

    def _alias_for(self, sentence: str) -> str:
        """Return advice if a sentence's noun is near a trained one: "vein" is near "artery"."""
        name = kind_of(sentence)
        if not name or class_of(name, self._classes):
            return ""
        if not (near := synonym_of(name, self.subjects, self._encoders())):
            return ""
        alias = shlex.quote(f"{name}={near}")
        return f'. If "{name}" means "{near}", add --alias {alias} (zero_shot.aliases)'

    @cached_property
    def _classes(self) -> list[str]:
        config = find_weights(self.params.class_detector).folder / "config.json"
        return [*read_json(config, "losh doctor").get("id2label", {}).values()]

    def _encoders(self) -> Iterator[tuple[Embed, float]]:
        assert self.network is not None
        texts = self.network.predictor.texts
        yield (lambda name: texts.embedding(f"the {name}")), SAME_FOR_SIGLIP
        if isinstance(chooser := self.own_chooser, TrainedChooser):
            yield chooser.loaded()[1].__getitem__, SAME_FOR_WORDS

    def by_head(self, video: Video, sentences: Sequence[str]) -> dict[str, Ranking]:
        """Rank the head's objects for those of the sentences that it answers in a video.

        A sentence gets a `Refusal` if words that are ignored could change its mask.

        Raises:
            UserError: see `strict`.
        """
        if not (requests := self._requests(video, sentences)):
            return {}
        assert self.network is not None
        asked = [part for one in requests.values() for part in (one, *one.parts.values())]
        wholes, parts = detect(self.network, self.record, video, asked)
        key_frames, rankings = cache(partial(self.key_frames, video)), {}
        alone = {query: [one] * any(one.masks) for query, one in wholes.items()}
        landmark = cache(partial(self._landmark, video))

        def objects_of(request: Request) -> list[Candidate]:
            return alone[request.query] if request.is_whole else parts[request.query].candidates

        def choice(request: Request, phrases: Sequence[Phrase], own: list[Candidate]) -> Selection:
            def find(phrase: Phrase) -> list[Candidate] | None:
                if phrase in request.parts:
                    return objects_of(request.parts[phrase])
                article = "every" if phrase.several or phrase.geometry else "the"
                return landmark(" ".join([article, *phrase.words, phrase.kind]))

            def pictures() -> Iterator[tuple[int, Any]]:
                return enumerate(unclipped_frames(video))

            return select(phrases, own, pictures, find, self.params.fixed_camera)

        def count(request: Request, part: Phrase, taking: Phrase) -> int:
            if (one := request.parts[part]).is_whole:
                return _pieces(wholes[one.query])
            return len(choice(request, [taking], objects_of(one)).chosen)

        for sentence, request in requests.items():
            whole, own, untested = wholes[request.query], objects_of(request), list[str]()
            if request.is_whole and not any(one.when for one in request.read.phrases):
                ranking = Ranking.of(sentence, own, [whole.score], range(len(own)))
                self._note_components(sentence, request, whole)
            elif self.chooser or any(request.parts[x].needs_chooser for x in request.read.phrases):
                chooser = self.chooser or self.own_chooser
                ranking = choose(sentence, request.description, own, chooser, key_frames)
            else:
                found = {one: objects_of(request.parts[one]) for one in request.read.phrases}
                ranking, untested = self._selected(sentence, found, partial(choice, request))
            like = parts[request.like].candidates if request.like else []
            others = [replace(one, score=0.0) for one in like if not _lies_in(one, whole)]
            rankings[sentence] = replace(ranking, options=[*ranking.options, *others])
            if not (whys := "; ".join([*request.ignored, *untested])):
                continue
            if could_change(sentence, request, partial(count, request)):
                error = UserError(
                    f"the model cannot use all of {excerpt(sentence)}, and that could change the "
                    f"mask: {whys}",
                    f"Name a place or a size instead, or give --model {self.name}"
                    + _advice(sentence, request),
                )
                rankings[sentence] = Refusal(sentence, [], False, reason=str(error))
            elif request.ignored:
                self._note(f'"{sentence}": {whys}, but the other words leave no choice')
        return rankings

    def _note_components(self, sentence: str, request: Request, whole: Candidate) -> None:
        """Say if one object of a kind that comes in numbers is masked as several."""
        asked = request.description
        subject = self.subjects.get(asked.kind)
        is_one = subject and subject.several and not (asked.several or asked.where)
        if is_one and (count := _pieces(whole)) > 1:
            self._note(
                f'"{sentence}": {count} separate pieces are taken for one object. To choose among '
                "them, name a place or a size"
            )

    def _selected(
        self,
        sentence: str,
        found: dict[Phrase, list[Candidate]],
        choice: Callable[[Sequence[Phrase], list[Candidate]], Selection],
    ) -> tuple[Ranking, list[str]]:
        """Rank each phrase's objects by geometry; also say what the video cannot show."""
        options: list[Candidate] = []
        scores, chosen, guesses = list[float](), set[int](), list[str]()
        for own in {id(some): some for some in found.values()}.values():
            selection = choice([one for one in found if found[one] is own], own)
            if self.strict and selection.guesses:
                raise _refusal(sentence, "; ".join(dict.fromkeys(selection.guesses)))
            chosen |= {len(options) + i for i in selection.chosen}
            options, scores = options + own, scores + selection.scores
            guesses += selection.guesses
            for note in selection.notes:
                self._note(f'"{sentence}": {note}')
        untested = [one for one in dict.fromkeys(guesses) if one.endswith(IGNORED)]
        return Ranking.of(sentence, options, scores, chosen), untested * self.finds_landmarks

    def _landmark(self, video: Video, text: str) -> list[Candidate] | None:
        """Return what losh_sam2 finds of a landmark that the head has not learnt."""
        if not self.finds_landmarks:
            return None
        self._note(f'{self.name} looks for the landmark "{text}", which the head has not learnt')
        return super().propose(video, [(text, text)])[0].chosen

    def _untrained(self, video: Video, sentences: Expressions) -> list[Ranking]:
        if self.stored is None or not isinstance(video, StoredVideo):
            return super().propose(video, sentences)
        found = stored_answers(self.stored, video, Searches(self.name, self.params, self.scratch))
        return [
            Ranking(long, found[long], bool(found[long]), max(1, len(found[long])))
            for long, _ in sentences
        ]

    def untrained(self) -> HeadWithFallback:
        """Return the model without its network."""
        return replace(self, network=None)

    def head_alone(self) -> HeadWithFallback:
        """Return the model whose head answers for every trained subject, in any footage."""
        subjects = {name: one | {"trusted": True} for name, one in self.record["subjects"].items()}
        record = {key: value for key, value in self.record.items() if key != "footage"}
        return replace(self, record=record | {"subjects": subjects})

    def _note(self, text: str) -> None:
        if self.stored is None:  # an evaluation has its table
            print(f"note: {text}", file=sys.stderr)


def _refusal(sentence: str, why: str) -> UserError:
    what = f'strict mode refuses "{" ".join(sentence.split())}": {why}'
    return UserError(what, "Reword the sentence, or leave out --strict")


def _advice(sentence: str, request: Request) -> str:
    """Return a sentence to append if the ignored words ask for arithmetic."""
    if not has_threshold(sentence, request.ignored_words):
        return ""
    return ". For thresholds and other arithmetic, filter the table of --tracks"


def _pieces(whole: Candidate) -> int:
    """Count the large pieces of a mask, in the frame where it is largest."""
    return count_large_components(decode(whole.mask)) if whole.mask else 0


def _lies_in(one: Candidate, whole: Candidate) -> bool:
    """Whether most of an object lies in another, in the frame where it is largest."""
    mask, other = one.mask, whole.masks[one.frame]
    return bool(mask and other and share_within(mask, other) > 0.5)
