"""A model of `train.fallback`: the trained network where it pays, and losh_sam2 elsewhere (ours).

The network's masks become candidates of losh_sam2. So boxes, points and all outputs treat them
like any other.
"""

from __future__ import annotations

import math
import re
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np

from losh.core.media.masks import encode
from losh.core.media.resizing import resize_frame
from losh.core.media.videos import StoredVideo, Video, frames_from
from losh.core.runtime.files import quoted, read_json
from losh.core.runtime.progress import Progress
from losh.data.subjects import Embed, Reading, Subject, read_as, synonym_of
from losh.masking.candidates.candidate import Candidate, Expressions, Ranking
from losh.masking.candidates.stored import read_candidates
from losh.masking.candidates.trained import TrainedChooser
from losh.masking.inference.footage import Footage, scene_of
from losh.masking.inference.pieces import at_places, confirmed, sharpened, steadied
from losh.masking.inference.tracker import WholeVideoTracker
from losh.masking.zero_shot.losh_sam2 import LoshSam2
from losh.networks.pretrained.weights import find_weights
from losh.short_text.wording import BASIC_COLOURS, class_of, places_of, subject_name

SAME_FOR_SIGLIP, SAME_FOR_WORDS = 0.835, 0.5
"""Cosines from which two names mean one subject, for SigLIP and for the chooser's word encoder.
"Vocal cord" reaches both with "vocal fold", and "tongue" neither."""


@dataclass(frozen=True)
class TrainedFirst(LoshSam2):
    """See the module.

    Attributes:
        network: None leaves every sentence to losh_sam2.
        record: the model file's entry `fallback`.
        stored: data/candidates/D, where losh_sam2's answers for a dataset's videos wait.
    """

    network: WholeVideoTracker | None = field(default=None, kw_only=True)
    record: dict[str, Any] = field(default_factory=dict, kw_only=True)
    stored: Path | None = field(default=None, kw_only=True)

    @cached_property
    def subjects(self) -> dict[str, Subject]:
        """All that training has seen, by name."""
        return {
            name: Subject(**one | {"sentences": [*map(tuple, one["sentences"])]})
            for name, one in self.record["subjects"].items()
        }

    @property
    def description(self) -> str:
        """See CandidateModel."""
        learnt = ", ".join(name for name, one in self.subjects.items() if one.pays)
        other = super().description
        return (
            f"trained for: {learnt}; else {other}" if learnt else f"{other}; training did not help"
        )

    def propose(self, video: Video, sentences: Expressions) -> list[Ranking]:
        """See CandidateModel. A sentence for the network has one candidate, tracked already."""
        readings = self.readings(video, [long for long, _ in sentences])
        own = self._by_network(video, readings) if readings else {}
        others = [pair for pair in sentences if pair[0] not in own]
        untrained = iter(self._untrained(video, others) if others else ())
        return [own.get(long) or next(untrained) for long, _ in sentences]

    def readings(self, video: Video, sentences: Sequence[str]) -> dict[str, Reading]:
        """Return how the network reads those of the sentences that it answers in a video."""
        if self.network is None or not any(one.pays for one in self.subjects.values()):
            return {}
        embed, is_familiar = self.network.predictor.texts.embedding, self._is_familiar(video)
        readings = {}
        for sentence in dict.fromkeys(sentences):
            subject = self._subject_of(sentence, guess=is_familiar)
            if subject is None and is_familiar:
                self._note(f'{self.name} masks "{sentence}": no training sentence has its subject')
            if subject is None or not subject.pays:
                continue
            if not is_familiar:
                self._note(f'{self.name} masks "{sentence}": the training clips look different')
                continue
            readings[sentence] = read_as(sentence, subject.sentences, embed, places_of)
            if (asked := [long for long, _ in readings[sentence].sentences]) != [sentence]:
                self._note(f'''"{sentence}" is read as "{'" and "'.join(asked)}"''')
        return readings

    def _subject_of(self, sentence: str, guess: bool) -> Subject | None:
        """Return the subject that a sentence means; with `guess`, also under another name."""
        name = subject_name(sentence)
        subject = self.subjects.get(name)
        trained = " ".join(long for long, _ in subject.sentences) if subject else ""
        colours = _colours(sentence) - _colours(trained)
        if (subject and not colours) or not guess:
            return subject
        # losh_sam2 tells a truck from a car, and a red car from the others.
        if class_of(name, self._classes):
            return None
        return subject or self.subjects.get(synonym_of(name, self.subjects, self._encoders()) or "")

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

    def _is_familiar(self, video: Video) -> bool:
        """Whether any of three frames resembles a training frame."""
        assert self.network is not None
        footage, predictor = Footage(**self.record["footage"]), self.network.predictor
        numbers = dict.fromkeys(video.count * part // 6 for part in (1, 3, 5))
        frames: Iterator[Any] = (next(frames_from(video, t)).image for t in numbers)
        if (cache := self.network.features) and isinstance(video, StoredVideo):
            frames = (cache.window(video.name, [video.indices[t]])[0][0] for t in numbers)
        return any(footage.has(scene_of(predictor, frame)) for frame in frames)

    def _by_network(self, video: Video, readings: dict[str, Reading]) -> dict[str, Ranking]:
        assert self.network is not None
        pairs = sorted({pair for reading in readings.values() for pair in reading.sentences})
        found = {sentence: Candidate(0.0, []) for sentence in readings}
        frames, size = steadied(self.network.start(video, pairs)), video.size
        bar = Progress(frames, "mask frames", video.count, unit="frame", leave=False)
        for t, (image, objects) in enumerate(bar):
            image = resize_frame(image, size)  # pictures of a folder may differ by a pixel
            cell = math.ceil(size[0] / objects[0].logits[0].shape[1])  # in px
            for sentence, reading in readings.items():
                own = [objects[pairs.index(pair)] for pair in reading.sentences]
                probability = np.max([one.probability(size) for one in own], 0)
                mask = sharpened(probability, image, cell) > self.network.predictor.threshold
                mask = at_places(confirmed(mask, probability), reading.places)
                found[sentence].masks.append(code := encode(mask))
                found[sentence].confidences[t] = max(one.score for one in own) if code else 0.0
        return {
            sentence: Ranking.of(sentence, [one], [max(one.confidences.values())], [0])
            if any(one.masks)
            else Ranking(sentence, [], fits=False)
            for sentence, one in found.items()
        }

    def _untrained(self, video: Video, sentences: Expressions) -> list[Ranking]:
        if self.stored is None or not isinstance(video, StoredVideo):
            return super().propose(video, sentences)
        found = read_candidates(self.stored / f"{quoted(video.name)}.json.gz")
        return [
            Ranking(long, found[long], bool(found[long]), max(1, len(found[long])))
            for long, _ in sentences
        ]

    def untrained(self) -> TrainedFirst:
        """Return the model without its network."""
        return replace(self, network=None)

    def _note(self, text: str) -> None:
        if self.stored is None:  # an evaluation has its table
            print(f"note: {text}", file=sys.stderr)


def _colours(text: str) -> set[str]:
    return {word for word in re.findall(r"\w+", text.lower()) if word in BASIC_COLOURS}
