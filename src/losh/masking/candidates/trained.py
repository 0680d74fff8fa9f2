"""Choose by LoSh over objects (`losh.bases.objects`): the shipped weights, or a user's own."""

import sys
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import product, starmap
from pathlib import Path
from typing import Any

import numpy as np
import torch

from losh.bases.objects.answers import Answer, answer
from losh.bases.objects.appearance import (
    CLASSES,
    Looks,
    classes_of,
    colour_shares,
    cues_of,
    having,
    without_sex,
)
from losh.bases.objects.files import load_chooser, read_chooser, require_encoders
from losh.bases.objects.inputs import UNLABELLED, Object, Question, head_of, motion_of, names, read
from losh.bases.objects.network import ChooserNetwork
from losh.bases.objects.words import WordVectors
from losh.core.media.masks import area, box_iou, decode
from losh.core.params.zero_shot import NEVER_ABSENT, ZeroShotParams
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hub import model_file
from losh.masking.candidates.candidate import ONE_OF_ALL, Candidate, Ranking
from losh.masking.candidates.cues import NOISE
from losh.masking.candidates.key_frames import KeyFrames
from losh.masking.candidates.neighbours import SURE
from losh.masking.candidates.regions import Region, embed
from losh.masking.candidates.rules import LOOKS
from losh.masking.candidates.weighing import LACKING, by_duration, over_time, weighed
from losh.networks.pretrained.siglip import VIEWS, load_matcher
from losh.networks.pretrained.weights import find_weights
from losh.short_text.things import ALL, BODY_PARTS, CLOTHES
from losh.short_text.wording import count_of, split_lack

EMBEDDED = Path(__file__).with_name("embedded_chooser.safetensors")
HOPELESS = 0.002
"""SigLIP does not see an object that class, place and motion make less likely than this."""
CLOSE, MORE_LOOKS = 0.9, 5
"""Below this probability of the best answer, SigLIP sees so many regions of each contender."""
DISCERNIBLE = 2500
"""Pixels. In RefCOCO's smaller figures SigLIP mistakes man and woman far more often. So it may
choose among them by that, but not rule all of them out."""


def chooser_file(name: str) -> Path:
    """Return the file that `zero_shot.chooser` names."""
    if name == "embedded":
        return EMBEDDED
    return resolve_in_repo(model_file(Path(name)))


@dataclass(frozen=True)
class TrainedChooser:
    """A `Chooser` of one object, several or none, whose scores are probabilities.

    Its candidates come from `propose_scene`. The network is small, and always runs on the CPU.

    Raises:
        UserError: the file holds no chooser, or one that was trained with other frozen encoders.
    """

    params: ZeroShotParams
    device: torch.device
    path: Path

    def choose(
        self, sentence: tuple[str, str], candidates: Sequence[Candidate], frames: KeyFrames
    ) -> Ranking:
        """See Chooser. Regions without a label take part only if nothing else fits.

        Training sees few of them, and a close-up of a shirt looks more like "black shirt" than the
        person who is meant.
        """
        long = sentence[0]
        if not candidates:
            return Ranking(long, [], fits=False)
        labelled = self._relabelled(long, [one for one in candidates if one.label], frames)
        every = [*labelled, *(one for one in candidates if not one.label)]
        result = self._answer(sentence, labelled or every, frames)
        if not result.chosen and len(result.if_present) < len(every):
            result = self._answer(sentence, every, frames)
        if self.params.absent_below == NEVER_ABSENT:
            result = replace(result, present=1.0)
        _note_missed_part(long, [every[i] for i in result.chosen])
        if _means_all(long, every, result.chosen):
            for i in result.chosen:
                every[i] = replace(every[i], cues=every[i].cues | {ONE_OF_ALL: len(result.chosen)})
        scores = np.pad(result.probabilities, (0, len(every) - len(result.if_present)))
        return Ranking.of(long, every, scores.tolist(), result.chosen)

    def _relabelled(
        self, sentence: str, candidates: list[Candidate], frames: KeyFrames
    ) -> list[Candidate]:
        """Give a plural's class to others that SigLIP takes for one of them.

        DETR calls a car from above a phone. It is right about people, and what touches a named
        object is left alone: SigLIP would call a table after the cakes on it.
        """
        reading = read(sentence)
        things = {one.label for one in candidates} & {*CLASSES} - {"person"}
        named = {label for label in things if names(reading.things, label)}
        if not (reading.flag("plural") and named):
            return candidates
        known = [region for one in candidates if one.label in named for region in one.regions]
        others = [
            i
            for i, one in enumerate(candidates)
            if one.label in things - named
            if not any(starmap(_touch, product(one.regions, known)))
        ]
        if not others:
            return candidates
        model, _, config = self.loaded()
        doubted, side = [candidates[i] for i in others], config["pipeline"]["crop_side"]
        looks = self._looks(doubted, [1] * len(others), frames, side)
        corrected = list(candidates)
        for i, label in zip(others, classes_of(looks, model.base.probes.numpy()), strict=True):
            if label in named:
                regions = tuple(replace(region, label=label) for region in candidates[i].regions)
                corrected[i] = replace(candidates[i], regions=regions)
        return corrected

    def _answer(
        self, sentence: tuple[str, str], candidates: Sequence[Candidate], frames: KeyFrames
    ) -> Answer:
        long = sentence[0]
        model, vectors, config = self.loaded()
        objects = [_object_of(one, frames) for one in candidates]
        question = Question(*sentence, objects, searched=any("found" in c.cues for c in candidates))
        (blind,) = answer(model, vectors, [question])
        rest, lacked = (long, "") if blind.several else split_lack(long)
        if rest != long:
            sentence = rest, split_lack(sentence[1])[0]
            question = replace(question, long=sentence[0], short=sentence[1])
            (blind,) = answer(model, vectors, [question])
        order = np.argsort(-blind.if_present, kind="stable")[: self.params.max_objects].tolist()
        shown = [i for i in order if blind.if_present[i] >= HOPELESS or blind.several] or order
        side = config["pipeline"]["crop_side"]
        looks = self._looks([candidates[i] for i in shown], [LOOKS] * len(shown), frames, side)
        caption = load_matcher(self.params.matcher, self.device).caption
        probes = model.base.probes.numpy()

        def ask(texts: Iterable[str], updated: Iterable[int]) -> Answer:
            cues = np.hstack([cues_of(looks, text, caption, probes) for text in texts])
            for i in updated:
                objects[i].cues = tuple(cues[shown.index(i)] if i in shown else cues.mean(0))
            (seen,) = answer(model, vectors, [replace(question, seen=True)])
            odds = by_duration(candidates)
            if lacked:
                has = having(looks, lacked, caption)
                odds[shown] += LACKING * (has.max() - has)
            if len(frames) > 1:
                odds += over_time(blind, seen, objects)
            return weighed(seen, odds)

        result = ask(sentence, range(len(objects)))
        if not result.several and result.probabilities.max() < CLOSE:
            counts = [MORE_LOOKS if result.if_present[i] > 0.01 else LOOKS for i in shown]
            looks = self._looks([candidates[i] for i in shown], counts, frames, side)
            result = ask(sentence, range(len(objects)))
        people = {i for i in shown if objects[i].label == "person"}
        small = [i for i in people if area(candidates[i].regions[0].mask) < DISCERNIBLE]
        if small and people.isdisjoint(result.chosen) and without_sex(long) != long.lower():
            result = ask(map(without_sex, sentence), small)
        return result

    @property
    def word_encoder(self) -> str:
        """The name of the frozen encoder that it reads words by."""
        return read_chooser(self.path, weights=False)[0]["model"]["text_encoder"]

    def loaded(self) -> tuple[ChooserNetwork, WordVectors, dict[str, Any]]:
        """Return the network, its word vectors and its configuration, read once per process."""
        changed = self.path.stat().st_mtime_ns if self.path.exists() else 0
        return _load(self.path, changed, self.params.matcher)

    def _looks(
        self, candidates: Sequence[Candidate], counts: list[int], frames: KeyFrames, side: int
    ) -> Looks:
        groups = [one.regions[:count] for one, count in zip(candidates, counts, strict=True)]
        every = [region for group in groups for region in group]
        matcher = load_matcher(self.params.matcher, self.device)
        ends = np.cumsum([len(group) for group in groups[:-1]], dtype=int)

        def means(rows: Sequence[Any]) -> np.ndarray:
            return np.array([part.mean(0) for part in np.split(np.stack(rows), ends)])

        alone, around = (means(embed(every, frames, matcher, side, view)) for view in VIEWS)
        shares = means([colour_shares(frames[r.frame].image, decode(r.mask)) for r in every])
        return Looks([one.label for one in candidates], alone, around, shares)


@lru_cache(maxsize=1)
def _load(
    path: Path, changed: int, matcher: str
) -> tuple[ChooserNetwork, WordVectors, dict[str, Any]]:
    model, config = load_chooser(path)
    words = find_weights(config["model"]["text_encoder"], "model.text_encoder")
    versions = {
        "model.text_encoder": words.version,
        "zero_shot.matcher": find_weights(matcher).version,
    }
    require_encoders(path, config, versions)
    return model, WordVectors(words), config


def _means_all(sentence: str, candidates: Sequence[Candidate], chosen: Sequence[int]) -> bool:
    """Whether a plural without a number leaves out no sure candidate of its classes."""
    labels = {candidates[i].label for i in chosen}
    sure = {i for i, one in enumerate(candidates) if one.label in labels and one.score >= SURE}
    is_open = bool(read(sentence).flag("plural")) and count_of(sentence) in (0, ALL)
    return is_open and len(chosen) > 1 and sure <= {*chosen}


def _touch(one: Region, other: Region) -> bool:
    return one.frame == other.frame and box_iou(one.box, other.box) > 0


def _object_of(candidate: Candidate, frames: KeyFrames) -> Object:
    regions = sorted(candidate.regions, key=lambda region: region.frame)
    height, width = frames[regions[0].frame].image.shape[:2]
    boxes = np.array([region.box for region in regions]) / (width, height, width, height)
    confidence = float(np.mean(sorted(region.confidence for region in regions)[-LOOKS:]))
    one = Object(candidate.label or UNLABELLED, tuple(boxes.mean(0)), confidence)
    one.found = candidate.cues.get("found", 0.0)
    if not candidate.cues.get("classed"):
        one.label, one.confidence = head_of(one.label), 0.0
    if len(frames) > 1:
        speed, rightward = np.mean([(r.speed, r.rightward) for r in regions], 0) / NOISE
        one.motion = motion_of(boxes, candidate.cues.get("absence", 0.0), speed, rightward)
    return one


def _note_missed_part(sentence: str, chosen: list[Candidate]) -> None:
    parts = [thing for thing in read(sentence).things if head_of(thing) in CLOTHES | BODY_PARTS]
    if parts and chosen and all(one.label == "person" for one in chosen):
        print(
            f'note: the mask for "{sentence}" is a whole person, not only the {parts[0]}. '
            "--candidates shows other regions, and --box takes your own",
            file=sys.stderr,
        )
