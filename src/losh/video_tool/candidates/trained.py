"""Choose by LoSh over objects (`losh.video_tool.chooser`): the shipped weights, or a user's own."""

import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from math import exp, inf
from pathlib import Path
from typing import Any

import numpy as np
import torch
from scipy.special import expit, logit

from losh.core.media.masks import area, box_within, decode
from losh.core.params.zero_shot import ZeroShotParams
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hub import model_file
from losh.networks.pretrained.weights import find_weights
from losh.short_text.words import DETERMINERS
from losh.video_tool.candidates.candidate import ONE_OF_ALL, Candidate, Ranking
from losh.video_tool.candidates.exact import exact_selection
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.neighbours import SURE
from losh.video_tool.candidates.regions import NOISE, embed
from losh.video_tool.candidates.scene import TOP_REGIONS
from losh.video_tool.candidates.selection import Selection
from losh.video_tool.chooser.answers import PRESENT, Answer, answer
from losh.video_tool.chooser.appearance import Appearance, colour_shares, cues_of
from losh.video_tool.chooser.files import load_chooser, read_chooser, require_encoders
from losh.video_tool.chooser.inputs import UNLABELLED, Object, Question, motion_of, read
from losh.video_tool.chooser.kinds import (
    CONFIDENT,
    NESTED,
    WEAK_MATCH,
    confirmed_classes,
    eligible_objects,
    is_named,
    means_several,
)
from losh.video_tool.chooser.network import ChooserNetwork
from losh.video_tool.chooser.presence import Evidence, presence_odds
from losh.video_tool.chooser.words import WordVectors
from losh.video_tool.pretrained.siglip import VIEWS, load_matcher
from losh.video_tool.tracking.thresholds import SURE_DETECTION
from losh.video_tool.words.noun_phrases import ALL, BODY_PARTS, CLOTHES, count_of, head_noun

EMBEDDED = Path(__file__).with_name("embedded_chooser.safetensors")
CROPS = 3
"""Regions of an object of the named kind that SigLIP sees."""
FITTED_THRESHOLD = ZeroShotParams.model_fields["absent_below"].default
"""The value of `zero_shot.absent_below` at which the fitted thresholds apply unchanged."""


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
        person who is meant. The options that were judged have their `Evidence` among their cues.
        """
        long = sentence[0]
        if not candidates:
            return Ranking(long, [], fits=False)
        labelled = [one for one in candidates if one.label]
        every = [*labelled, *(one for one in candidates if not one.label)]
        result, classes, evidence, odds = self._answer(sentence, labelled or every, frames)
        if not result.chosen and len(result.if_present) < len(every):
            result, classes, evidence, odds = self._answer(sentence, every, frames)
        for i, label in classes.items():
            regions = tuple(replace(region, label=label) for region in every[i].regions)
            every[i] = replace(every[i], regions=regions)
        for i, own in enumerate(evidence):
            every[i] = replace(every[i], cues=every[i].cues | own._asdict())
        if exact := exact_selection(long, every[: len(evidence)], classes):
            result = _as_selected(long, result, exact)
        result = replace(result, present=self._presence(result.present, odds))
        _note_missed_part(long, [every[i] for i in result.chosen])
        if _means_all(long, every, result.chosen):
            for i in result.chosen:
                every[i] = replace(every[i], cues=every[i].cues | {ONE_OF_ALL: len(result.chosen)})
        scores = np.pad(result.probabilities, (0, len(every) - len(result.if_present)))
        return Ranking.of(long, every, scores.tolist(), result.chosen)

    def _presence(self, fits: float, odds: float) -> float:
        """Return the probability that a sentence means anything; below `PRESENT` it is refused.

        `zero_shot.absent_below` shifts both thresholds by its distance from the default.

        Args:
            fits: the network's probability that some object fits the whole sentence.
            odds: the presence classifier's log odds that the named kind is in view.
        """
        shift = self.params.absent_below - FITTED_THRESHOLD
        fits = float(expit(logit(np.clip(fits, 1e-9, 1 - 1e-9)) - shift))
        return fits if odds >= shift else min(fits, PRESENT * exp(odds - shift))

    def _answer(
        self, sentence: tuple[str, str], candidates: Sequence[Candidate], frames: KeyFrames
    ) -> tuple[Answer, dict[int, str], list[Evidence], float]:
        """Return the network's answer, `confirmed_classes`, all evidence and `presence_odds`.

        The odds are infinite if the sentence names no kind.
        """
        model, vectors, config = self.loaded()
        objects = [object_of(one, frames) for one in candidates]
        searched = any("found" in one.cues for one in candidates)
        question = Question(*sentence, objects, seen=True, searched=searched)
        shown, nouns = np.flatnonzero(eligible_objects(question)).tolist(), read(sentence[0]).nouns
        counts = [CROPS if not nouns or is_named(objects[i], nouns) else 1 for i in shown]
        most = 2 * self.params.max_objects  # in a crowd, the others get one look
        counts[most:] = [1] * len(counts[most:])
        side = config["pipeline"]["crop_side"]
        appearance = self._appearance([candidates[i] for i in shown], counts, frames, side)
        caption = load_matcher(self.params.matcher, self.device).caption
        probes = model.base.probes.numpy()
        cues = np.hstack([cues_of(appearance, text, caption, probes) for text in sentence])
        for i, one in enumerate(objects):
            one.cues = tuple(cues[shown.index(i)] if i in shown else cues.min(0))
        classes = confirmed_classes(
            question, shown, lambda i, j: _is_nested(candidates[i], candidates[j])
        )
        for i, label in classes.items():
            objects[i].label, objects[i].confidence = label, max(objects[i].confidence, CONFIDENT)
        evidence = [
            Evidence.of(one, nouns, *(found.cues.get(x, 0) for x in ("phrase_score", "searched")))
            for one, found in zip(objects, candidates, strict=True)
        ]
        for one, own in zip(objects, evidence, strict=True):
            one.odds = own.odds
        result = answer(model, vectors, [question])[0]
        odds = presence_odds(objects, means_several(sentence[0])) if nouns else inf
        return _without_false_people(result, objects, candidates), classes, evidence, odds

    @property
    def word_encoder(self) -> str:
        """The name of the frozen encoder that it reads words by."""
        return read_chooser(self.path, weights=False)[0]["model"]["text_encoder"]

    def loaded(self) -> tuple[ChooserNetwork, WordVectors, dict[str, Any]]:
        """Return the network, its word vectors and its configuration, read once per process."""
        changed = self.path.stat().st_mtime_ns if self.path.exists() else 0
        return _load(self.path, changed, self.params.matcher)

    def _appearance(
        self, candidates: Sequence[Candidate], counts: list[int], frames: KeyFrames, side: int
    ) -> Appearance:
        groups = [one.regions[:count] for one, count in zip(candidates, counts, strict=True)]
        every = [region for group in groups for region in group]
        matcher = load_matcher(self.params.matcher, self.device)
        ends = np.cumsum([len(group) for group in groups[:-1]], dtype=int)

        def means(rows: Sequence[Any]) -> np.ndarray:
            return np.array([part.mean(0) for part in np.split(np.stack(rows), ends)])

        alone, around = (means(embed(every, frames, matcher, side, view)) for view in VIEWS)
        shares = means([colour_shares(frames[r.frame].image, decode(r.mask)) for r in every])
        pixels = means([area(region.mask) for region in every])
        return Appearance([one.label for one in candidates], alone, around, shares, pixels)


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


def _without_false_people(
    result: Answer, objects: Sequence[Object], candidates: Sequence[Candidate]
) -> Answer:
    """Leave out of a plural the people whom the detector always doubts, if SigLIP does so too.

    The network takes whatever lasts, such as a signboard. A true person is nearly always sure in
    some key frame, even if small. Other classes are not, so they stay.
    """
    is_person = np.array([one.label == "person" for one in objects])
    is_sure = np.array([one.score >= SURE_DETECTION for one in candidates])
    resembles = np.array([one.kind_match >= WEAK_MATCH for one in objects])
    if not (result.several and (is_person & is_sure)[result.chosen].any()):
        return result
    is_false = is_person & ~is_sure & ~resembles
    return replace(result, if_present=np.where(is_false, 0, result.if_present))


def _as_selected(sentence: str, result: Answer, exact: Selection) -> Answer:
    """Put an exact selection in place of the network's answer, and print its notes."""
    for note in exact.notes:
        print(f'note: "{sentence}": {note}', file=sys.stderr)
    if not exact.chosen:
        return replace(result, present=0.0)
    scores = np.array(exact.scores)
    scores[exact.chosen] = 1
    return Answer(scores, 1.0, several=True)


def _means_all(sentence: str, candidates: Sequence[Candidate], chosen: Sequence[int]) -> bool:
    """Whether a plural without a number means all of its classes.

    It does if it names nothing but them, or leaves out no sure candidate of them.
    """
    reading, labels = read(sentence), {candidates[i].label for i in chosen}
    sure = {i for i, one in enumerate(candidates) if one.label in labels and one.score >= SURE}
    is_open = bool(reading.flag("plural")) and count_of(sentence) in (0, ALL)
    content = [word for word in reading.words if word not in {*DETERMINERS, "all", "of"}]
    is_bare = len(content) <= len(" ".join(reading.nouns).split())
    return is_open and len(chosen) > 1 and (is_bare or sure <= {*chosen})


def _is_nested(one: Candidate, other: Candidate) -> bool:
    """Whether either's box lies within the other's in a key frame that shows both."""
    return any(
        max(box_within(a.box, b.box), box_within(b.box, a.box)) > NESTED
        for a in one.regions
        for b in other.regions
        if a.frame == b.frame
    )


def object_of(candidate: Candidate, frames: KeyFrames) -> Object:
    regions = sorted(candidate.regions, key=lambda region: region.frame)
    height, width = frames[regions[0].frame].image.shape[:2]
    boxes = np.array([region.box for region in regions]) / (width, height, width, height)
    confidence = float(np.mean(sorted(region.confidence for region in regions)[-TOP_REGIONS:]))
    one = Object(candidate.label or UNLABELLED, tuple(boxes.mean(0)), confidence)
    one.found = candidate.cues.get("found", 0.0)
    if not candidate.cues.get("classed"):
        one.label, one.confidence = head_noun(one.label), 0.0
    if len(frames) > 1:
        speed, rightward = np.mean([(r.speed, r.rightward) for r in regions], 0) / NOISE
        one.motion = motion_of(boxes, candidate.cues.get("absence", 0.0), speed, rightward)
    return one


def _note_missed_part(sentence: str, chosen: list[Candidate]) -> None:
    parts = [noun for noun in read(sentence).nouns if head_noun(noun) in CLOTHES | BODY_PARTS]
    if parts and chosen and all(one.label == "person" for one in chosen):
        print(
            f'note: the mask for "{sentence}" is a whole person, not only the {parts[0]}. '
            "--candidates shows other regions, and --box takes your own",
            file=sys.stderr,
        )
