"""After training: for each subject, did the network beat the untrained model? (ours)

The answer goes into the model file, by which `losh.masking.segmenters.trained_first` sends each
sentence to one of the two.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Any

import numpy as np
import pandas as pd
import torch

from losh.core.media.j_and_f import stored_j_and_f
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.data.clips.samples import Sample, build_samples, read_expressions
from losh.data.subjects import MARGIN, Groundwork, Pair, Subject, read_as
from losh.data.validation import held_out_videos
from losh.masking.inference.cached import open_features
from losh.masking.inference.footage import FAMILIAR, Footage, likeness, scene_of
from losh.masking.inference.predictor import Predictor
from losh.networks.losh.structures import FrameSizes, size_of

UNCHECKED = 0.5
"""The J&F that the network is trusted with where no clip is held out: a little less than ten
labelled frames give on the larynx (docs/own_clips.md)."""
SCENES = 48
"""Training frames whose look the model file keeps."""


def compare_with_fallback(params: Params, predictor: Predictor, root: Path) -> dict[str, Any]:
    """Return what a model file says of its fallback: the subjects, and the training footage.

    Args:
        predictor: of the trained network.
        root: the folder data/.
    """
    training, held_out, ground = list[Sample](), list[Sample](), Groundwork({}, {}, {})
    stores = {name: FrameStore(root / "frames" / name) for name in params.train.datasets}
    for name, store in stores.items():
        table = read_expressions(root / "short_text" / f"{name}.csv")
        own = Groundwork.read(root, name)
        videos = held_out_videos(name, table, params, store.index, own.subjects)
        is_held = table["video"].isin(videos)
        training += build_samples(store, table[~is_held], train=True, dense=True)[0]
        held_out += build_samples(store, table[is_held].assign(split=""), False, dense=True)[0]
        ground.subjects.update(own.subjects)
        ground.places.update(own.places)
        for subject, scores in own.scores.items():
            ground.scores.setdefault(subject, []).extend(scores)
    known, shown = _shown_subjects(training, ground, stores)
    trained = _held_out_scores(predictor, held_out, known, ground, stores, root)
    untrained = {name: fmean(ground.scores.get(name, [0.0])) for name in known}
    estimate = estimate_for_others(trained, untrained)
    subjects = {
        name: Subject(
            pairs,
            shown[name],
            trained=round(trained.get(name, estimate), 4),
            untrained=round(untrained[name], 4),
            held_out=name in trained,
        )
        for name, pairs in known.items()
    }
    scenes = _scenes(predictor, training, stores, root)
    # Footage as strange as a clip on which training won is still worth trying.
    won = {name for name, one in subjects.items() if one.pays and one.held_out}
    others = _scenes(
        predictor, [s for s in held_out if ground.subjects[s.long] in won], stores, root
    )
    least = min([FAMILIAR, *(likeness(scenes, others) - 0.05)])
    return {
        "model": params.fallback_model,
        "subjects": {name: asdict(one) for name, one in subjects.items()},
        "footage": asdict(Footage(scenes.astype(float).round(3).tolist(), round(float(least), 3))),
    }


def estimate_for_others(trained: dict[str, float], untrained: dict[str, float]) -> float:
    """Return the J&F that the network is trusted with for subjects that no held-out clip has.

    It is the mean over the held-out subjects, `trained`. If the network won none of them, nothing
    shows that it carries over to other clips, and the estimate is 0.
    """
    if not trained:
        return UNCHECKED
    has_won = any(score > untrained[name] + MARGIN for name, score in trained.items())
    return fmean(trained.values()) if has_won else 0.0


def _shown_subjects(
    samples: list[Sample], ground: Groundwork, stores: dict[str, FrameStore]
) -> tuple[dict[str, list[Pair]], dict[str, int]]:
    """Return each subject's expressions whose object is seen, and the frames that show it."""
    pairs, frames = defaultdict(set), defaultdict(set)
    for one in samples:
        t, subject = one.window[one.annotated[0]], ground.subjects[one.long]
        if one.instance in stores[one.dataset].videos[one.video]["instances"][str(t)]:
            pairs[subject].add((one.long, one.short))
            frames[subject].add((one.dataset, one.video, t))
    counts = {name: len(own) for name, own in frames.items()}
    return {name: sorted(pairs[name]) for name in sorted(pairs)}, counts


def _held_out_scores(
    predictor: Predictor,
    samples: list[Sample],
    known: dict[str, list[Pair]],
    ground: Groundwork,
    stores: dict[str, FrameStore],
    root: Path,
) -> dict[str, float]:
    """Return the network's J&F by subject: the mean over sentences, of the mean over frames."""
    read = partial(read_as, embed=predictor.texts.embedding, places_of=ground.places.__getitem__)
    asked = [
        replace(one, long=long, short=short, sample_id=name)
        for one in samples
        if (name := ground.subjects[one.long]) in known
        for long, short in read(one.long, known[name]).sentences[:1]
    ]
    if not asked:
        return {}
    columns = ["subject", "dataset", "video", "expression", "score"]
    table = pd.DataFrame(_frame_scores(predictor, asked, stores, root), columns=columns)
    return table.groupby(columns[:4])["score"].mean().groupby("subject").mean().to_dict()


def _frame_scores(
    predictor: Predictor, samples: list[Sample], stores: dict[str, FrameStore], root: Path
) -> Iterator[tuple[str, str, str, str, float]]:
    def mask(prediction: Any, padded: Any, clip: Any, size: tuple[int, int]) -> np.ndarray:
        return predictor.masks(prediction, 0, FrameSizes(padded, clip, size), "a2d")[0]

    for batch, predictions in predictor.windows(samples, root, best_only=True):
        padded = size_of(batch.clips.frames.shape[-2:])
        for (clip, one), prediction in zip(batch.samples(), predictions, strict=True):
            at_size = partial(mask, prediction, padded, size_of(clip.frames.shape[1:3]))
            t = one.window[one.annotated[0]]
            score = stored_j_and_f(stores[one.dataset], one.video, t, one.instance, at_size)
            yield one.sample_id, one.dataset, one.video, one.expression_id, score


@torch.no_grad()
def _scenes(
    predictor: Predictor, samples: list[Sample], stores: dict[str, FrameStore], root: Path
) -> np.ndarray:
    """Return `scene_of` up to SCENES of the samples' frames, spread over all: [n, C]."""
    frames = sorted({(one.dataset, one.video, one.window[one.annotated[0]]) for one in samples})
    caches = open_features(predictor.model, predictor.input_size, root, stores)
    picked = [frames[i * len(frames) // SCENES] for i in range(SCENES)] if frames else []
    return np.array(
        [
            scene_of(predictor, stores[name].frame(video, t))
            if name not in caches
            else scene_of(predictor, caches[name].window(video, [t])[0][0])
            for name, video, t in dict.fromkeys(picked)
        ]
    )
