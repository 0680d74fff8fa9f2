"""After training: for each subject, did the head beat the untrained model? (ours)

Held-out clips are masked by the very model that `losh predict` will load. The answer goes into the
model file.
"""

from collections import ChainMap
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from statistics import fmean, median
from typing import Any

import numpy as np
import pandas as pd
import torch

from losh.core.media.j_and_f import j_and_f
from losh.core.media.stores import FrameStore
from losh.core.media.videos import StoredVideo
from losh.core.params import Params, ZeroShotParams
from losh.data.clips.samples import Sample, build_samples, read_expressions
from losh.data.validation import held_out_videos
from losh.masking.inference.cached import open_features
from losh.masking.inference.overlap import Overlap
from losh.masking.inference.predictor import Predictor
from losh.masking.inference.tracker import WholeVideoTracker
from losh.masking.trained_head.footage import FAMILIAR, Footage, likeness, scene_of
from losh.masking.trained_head.lessons import Syllabus
from losh.masking.trained_head.model import CHUNK, TrainedFirst
from losh.masking.trained_head.subjects import MARGIN, Baseline, Subject
from losh.masking.trained_head.untrained import compared_masks
from losh.masking.trained_head.words import describe

UNCHECKED = 0.5
"""Where no clip is held out, the head answers for subjects on which the untrained model is worse
than this."""
SCENES = 48
"""Training frames whose look the model file keeps."""
Key = tuple[str, str]
"""A dataset and one of its videos."""


@dataclass(frozen=True)
class _Score:
    """The head's answer to one sentence about a held-out clip."""

    subject: str
    clip: Key
    j_and_f: float
    overlap: Overlap


class Validation:
    """A training with a fallback: what the head is taught, and how it is judged.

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
            videos = held_out_videos(
                name, table, params, store.index, self.baselines[name].subjects
            )
            training += build_samples(store, table[~table["video"].isin(videos)], True, dense=True)[
                0
            ]
            self.held_out |= {(name, v): table[table["video"] == v] for v in sorted(videos)}
        self.targets = Syllabus(training, self.kinds, self.stores)

    def run(self, predictor: Predictor) -> tuple[dict[str, Any], dict[str, float]]:
        """Return the model file's entry `fallback`, and the head's IoUs in the held-out clips."""
        with torch.random.fork_rng(devices=[]):  # loading the chooser draws random numbers
            subjects, scores = self._best_readings(predictor)
        untrained = {
            name: fmean([x for g in self.baselines.values() for x in g.scores.get(name, ())] or [0])
            for name in subjects
        }
        compared = [one for one in scores if self._is_compared(one.clip)]
        won = {name for name, x in _means(compared).items() if x > untrained[name] + MARGIN}
        footage, strange = self._footage(predictor, {s.clip for s in scores if s.subject in won})
        # The untrained model answers in a clip that the footage check turns away.
        trained = _means(
            [replace(s, j_and_f=untrained[s.subject]) if s.clip in strange else s for s in compared]
        )
        estimate, overlap = estimate_for_others(trained, untrained), Overlap()
        for name, one in subjects.items():
            subjects[name] = replace(
                one,
                trained=round(trained[name], 4) if name in trained else None,
                untrained=round(untrained[name], 4),
                held_out=name in trained,
                trusted=name not in trained and estimate > untrained[name] + MARGIN,
            )
        for score in scores:
            overlap.merge(score.overlap)
        record = _record(subjects) | {
            "model": self.params.fallback_model,
            "footage": asdict(footage),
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
            model = TrainedFirst(
                ZeroShotParams(**self.baselines[name].zero_shot),
                predictor.texts.device,
                network=WholeVideoTracker(predictor, store.index["protocol"], CHUNK, features),
                record=_record(subjects),
                stored=self.root / "candidates" / name,
            )
            stored = StoredVideo(store, video)
            rankings = model.by_head(stored, model.readings(stored, [*rows["text"]]))
            for row in (row for row in rows.itertuples() if row.text in rankings):
                chosen, overlap, scores = rankings[row.text].chosen, Overlap(), []
                for t, mask, truth, void in compared_masks(stored, chosen, row.instance):
                    scores.append(fmean(j_and_f(mask, truth, void)))
                    if truth.any():
                        overlap.add(f"{name}/{video}/{row.Index}/{t}", mask & ~void, truth & ~void)
                yield _Score(self.kinds[row.text], (name, video), fmean(scores), overlap)

    def _is_compared(self, clip: Key) -> bool:
        compared = self.baselines[clip[0]].compared
        return compared is None or clip[1] in compared

    @torch.no_grad()
    def _footage(self, predictor: Predictor, won: set[Key]) -> tuple[Footage, set[Key]]:
        """Return how the training frames look, and the held-out clips that look different.

        Footage as strange as most clips on which training `won` is still worth trying.
        """
        caches = open_features(predictor.model, predictor.input_size, self.root, self.stores)

        def scenes_of(frames: list[tuple[str, str, int]]) -> np.ndarray:
            spread = dict.fromkeys(frames[i * len(frames) // SCENES] for i in range(SCENES))
            pictures = (
                caches[name].window(video, [t])[0][0]
                if name in caches
                else self.stores[name].frame(video, t)
                for name, video, t in spread
            )
            return np.array([scene_of(predictor, picture) for picture in pictures])

        windows = self.targets.windows
        scenes = scenes_of(sorted((s.dataset, s.video, s.window[s.annotated[0]]) for s in windows))
        alike = {}
        for name, video in self.held_out:
            frames = [(name, video, t) for t in self.stores[name].videos[video]["annotated"]]
            alike[name, video] = float(np.median(likeness(scenes, scenes_of(frames))))
        least = min(FAMILIAR, median([alike[clip] for clip in won] or [1]) - 0.05)
        footage = Footage(scenes.astype(float).round(3).tolist(), round(least, 3))
        return footage, {clip for clip, value in alike.items() if value < least}


def compare_with_fallback(params: Params, predictor: Predictor, root: Path) -> dict[str, Any]:
    """Return what a model file says of its fallback: the subjects, and the training footage."""
    return Validation(params, root).run(predictor)[0]


def estimate_for_others(trained: dict[str, float], untrained: dict[str, float]) -> float:
    """Return the J&F that the untrained model must fall below where no held-out clip has a subject.

    It is the mean over the held-out subjects, `trained`. If the network won none of them, nothing
    shows that it carries over to other clips, and the estimate is 0.
    """
    if not trained:
        return UNCHECKED
    has_won = any(score > untrained[name] + MARGIN for name, score in trained.items())
    return fmean(trained.values()) if has_won else 0.0


def _record(subjects: Mapping[str, Subject]) -> dict[str, Any]:
    return {"subjects": {name: asdict(one) for name, one in subjects.items()}, "cores": True}


def _means(scores: list[_Score]) -> dict[str, float]:
    names = sorted({one.subject for one in scores})
    return {name: fmean(one.j_and_f for one in scores if one.subject == name) for name in names}
