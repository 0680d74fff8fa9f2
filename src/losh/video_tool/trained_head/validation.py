"""Validate the head on held-out clips, and record which model answers for each subject (ours).

The clips are masked by the very model that `losh predict` will load.
"""

from collections import ChainMap, defaultdict
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from statistics import fmean, median
from typing import Any

import numpy as np
import pandas as pd
import torch

from losh.core.media.j_and_f import j_and_f
from losh.core.media.overlap import Overlap
from losh.core.media.stores import FrameStore
from losh.core.media.videos import StoredVideo
from losh.core.params import Params, ZeroShotParams
from losh.data.clips.samples import Sample, build_samples, protocol_of, read_expressions
from losh.data.validation import held_out_videos
from losh.inference.cached_features import open_features
from losh.inference.predictor import Predictor
from losh.migrations.fallback import scores_by_clip
from losh.video_tool.trained_head.domain_shift import (
    MIN_SIMILARITY,
    TrainingDomain,
    frame_embedding,
    max_similarity,
)
from losh.video_tool.trained_head.model import CHUNK, HeadWithFallback
from losh.video_tool.trained_head.selection import ASSUMED, Evidence, select
from losh.video_tool.trained_head.subjects import MARGIN, Baseline, Subject
from losh.video_tool.trained_head.targets import TrainingTargets
from losh.video_tool.trained_head.tiled_tracker import TiledTracker
from losh.video_tool.trained_head.untrained import compared_masks
from losh.video_tool.trained_head.words import describe

KEPT_FRAMES = 48
"""Training frames whose mean features the model file keeps."""
SLACK = 0.05
"""By how much a video may be less like the training clips than the held-out clips are."""
Key = tuple[str, str]
"""A dataset and one of its videos."""


@dataclass(frozen=True)
class _Score:
    """The head's answer to one sentence about a held-out clip."""

    subject: str
    sentence: str
    clip: Key
    j_and_f: float
    overlap: Overlap


class Validation:
    """The split of a training with a fallback: the head's targets, and its held-out clips.

    Args:
        root: the folder data/.
    """

    def __init__(self, params: Params, root: Path) -> None:
        self.params, self.root, training = params, root, list[Sample]()
        self.stores = {name: FrameStore(root / "frames" / name) for name in params.train.datasets}
        self.baselines = {name: Baseline.read(root, name) for name in self.stores}
        self.kinds = ChainMap(*(one.subjects for one in self.baselines.values()))
        self.held_out: dict[Key, pd.DataFrame] = {}
        for name, store in self.stores.items():
            table = read_expressions(root / "short_text" / f"{name}.csv")
            subjects = self.baselines[name].subjects
            videos = held_out_videos(name, table, params, store.index, subjects)
            rows = table[~table["video"].isin(videos)]
            training += build_samples(store, rows, True, dense=True)[0]
            self.held_out |= {
                (name, video): table[table["video"] == video].reset_index(drop=True)
                for video in sorted(videos)
            }
        self.targets = TrainingTargets(training, self.kinds, self.stores)

    def run(self, predictor: Predictor) -> tuple[dict[str, Any], dict[str, float]]:
        """Return the model file's entry `fallback`, and the head's IoUs in the held-out clips."""
        with torch.random.fork_rng(devices=[]):  # loading the chooser draws random numbers
            subjects, scores = self._best_readings(predictor)
        evidence = {name: self._evidence(name, scores) for name in subjects}
        scenes, similarity = self._similarities(predictor)
        threshold = _domain_threshold(select(subjects, evidence), evidence, similarity)
        out_of_domain = {clip for clip, value in similarity.items() if value < threshold}
        subjects = select(
            subjects, {n: _without(one, out_of_domain) for n, one in evidence.items()}
        )
        domain = TrainingDomain(scenes.astype(float).round(3).tolist(), round(threshold, 3))
        overlap = Overlap()
        for score in scores:
            overlap.merge(score.overlap)
        record = _record(subjects) | {
            "model": self.params.fallback_model,
            "footage": asdict(domain),
        }
        return record, overlap.scores() if overlap.areas else {"mean_iou": 0.0}

    def _best_readings(self, predictor: Predictor) -> tuple[dict[str, Subject], list[_Score]]:
        """Return the subjects with the phrases that they keep, and their scores.

        The head keeps a sentence with a place only if it does better than the chooser. "The left
        ventricle" lies on the right of the picture.
        """
        taught = {n: replace(one, trusted=True) for n, one in self.targets.subjects().items()}
        subjects = {
            name: replace(
                one, sentences=[p for p in one.sentences if not describe(p[0], name).where]
            )
            for name, one in taught.items()
        }
        placed = {name: one for name, one in taught.items() if one != subjects[name]}
        scores, others = (list(self._scores(predictor, some)) for some in (subjects, placed))
        means = _means(scores)
        better = {name for name, mean in _means(others).items() if mean > means.get(name, 0)}
        scores = [one for one in scores if one.subject not in better]
        scores += [one for one in others if one.subject in better]
        return subjects | {name: placed[name] for name in better}, scores

    def _scores(self, predictor: Predictor, subjects: Mapping[str, Subject]) -> Iterator[_Score]:
        caches = open_features(predictor.model, predictor.input_size, self.root, self.stores)
        for (name, video), table in self.held_out.items():
            rows = table[table["text"].map(self.kinds).isin(subjects)]
            if rows.empty:
                continue
            store, index = self.stores[name], self.stores[name].videos[video]
            is_cached = index["split"] != "train" or index["stored"] == index["annotated"]
            features = caches.get(name) if is_cached else None
            protocol = protocol_of(store.index, index["split"])
            model = HeadWithFallback(
                ZeroShotParams(**self.baselines[name].zero_shot),
                predictor.texts.device,
                network=TiledTracker(predictor, protocol, CHUNK, features),
                record=_record(subjects),
                stored=self.root / "candidates" / name,
                finds_landmarks=False,  # that would load losh_sam2 for each epoch
            )
            stored = StoredVideo(store, video)
            rankings = model.by_head(stored, [*rows["text"]])
            for row in (row for row in rows.itertuples() if row.text in rankings):
                chosen, overlap, scores = rankings[row.text].chosen, Overlap(), []
                for t, mask, truth, void in compared_masks(stored, chosen, row.instance):
                    scores.append(fmean(j_and_f(mask, truth, void)))
                    if truth.any():
                        overlap.add(f"{name}/{video}/{row.Index}/{t}", mask & ~void, truth & ~void)
                yield _Score(self.kinds[row.text], row.text, (name, video), fmean(scores), overlap)

    def _evidence(self, subject: str, scores: list[_Score]) -> Evidence:
        """Return both models' J&F by clip; in a held-out clip, of the same sentences."""
        own: dict[Key, list[_Score]] = defaultdict(list)
        for score in (one for one in scores if one.subject == subject):
            own[score.clip].append(score)
        untrained: dict[Hashable, float] = {}
        for name, baseline in self.baselines.items():
            for video, by_text in baseline.clips.items():
                texts = [one.sentence for one in own.get((name, video), ())] or by_text
                found = [by_text[x] for x in texts if x in by_text and self.kinds[x] == subject]
                if found:
                    untrained[name, video] = fmean(found)
            if not baseline.clips:
                held_out = [video for dataset, video in own if dataset == name]
                means = scores_by_clip(
                    baseline.scores.get(subject, []), baseline.compared, held_out
                )
                untrained |= {(name, video): mean for video, mean in means.items()}
        if not any(one.overlap.areas for some in own.values() for one in some):
            # An empty mask is right in all these clips, which says nothing of finding the object.
            return Evidence({}, {clip: x for clip, x in untrained.items() if clip not in own})
        return Evidence({c: fmean(one.j_and_f for one in own[c]) for c in own}, untrained)

    @torch.no_grad()
    def _similarities(self, predictor: Predictor) -> tuple[np.ndarray, dict[Hashable, float]]:
        """Embed some training frames; also return each held-out clip's `max_similarity` to them."""
        caches = open_features(predictor.model, predictor.input_size, self.root, self.stores)

        def embed(frames: list[tuple[str, str, int]]) -> np.ndarray:
            spread = dict.fromkeys(
                frames[i * len(frames) // KEPT_FRAMES] for i in range(KEPT_FRAMES)
            )
            pictures = (
                caches[name].window(video, [t])[0][0]
                if name in caches and video in caches[name].index["videos"]  # at any scale
                else self.stores[name].frame(video, t)
                for name, video, t in spread
            )
            return np.array([frame_embedding(predictor, picture) for picture in pictures])

        windows = self.targets.windows
        scenes = embed(sorted((s.dataset, s.video, s.window[s.annotated[0]]) for s in windows))
        similarity: dict[Hashable, float] = {}
        for name, video in self.held_out:
            frames = [(name, video, t) for t in self.stores[name].videos[video]["annotated"]]
            similarity[name, video] = float(np.median(max_similarity(scenes, embed(frames))))
        return scenes, similarity


def _domain_threshold(
    subjects: Mapping[str, Subject],
    evidence: Mapping[str, Evidence],
    similarity: Mapping[Hashable, float],
) -> float:
    """Return `MIN_SIMILARITY`, or less if the head did well in held-out clips that are less alike.

    It did well where it beat the untrained model or reached `ASSUMED`, but not where both failed.
    """
    good = {
        clip
        for name, one in subjects.items()
        for clip, score in evidence[name].head.items()
        if one.uses_head and score > min(ASSUMED, one.untrained + MARGIN)
    }
    return min(MIN_SIMILARITY, median([similarity[clip] for clip in good] or [1]) - SLACK)


def _without(evidence: Evidence, out_of_domain: set[Hashable]) -> Evidence:
    """Drop the clips in which the head will not answer, unless no other compares the models."""
    if evidence.paired <= out_of_domain:
        return evidence
    head, untrained = (
        {clip: score for clip, score in scores.items() if clip not in out_of_domain}
        for scores in (evidence.head, evidence.untrained)
    )
    return Evidence(head, untrained)


def _record(subjects: Mapping[str, Subject]) -> dict[str, Any]:
    return {"subjects": {name: asdict(one) for name, one in subjects.items()}, "cores": True}


def _means(scores: list[_Score]) -> dict[str, float]:
    names = sorted({one.subject for one in scores})
    return {name: fmean(one.j_and_f for one in scores if one.subject == name) for name in names}
