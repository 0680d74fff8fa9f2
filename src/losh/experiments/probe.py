"""`losh probe`: does a model follow the action in a sentence, or the object's appearance?"""

from dataclasses import fields, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
from tabulate import tabulate

from losh.core.media.masks import areas_of, iou
from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams
from losh.core.runtime.files import is_file, write_json
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.core.runtime.machine import pick_device
from losh.core.runtime.progress import Progress
from losh.data.clips.samples import Sample, build_samples, read_expressions
from losh.data.moving_shapes.truth import read_truth
from losh.errors import UserError
from losh.evaluate.bootstrap import drawn_sums, percentile_interval
from losh.evaluate.result_files import rounded
from losh.experiments.action_swaps import Swap, swap_of
from losh.experiments.model_file import revision_model, run_named
from losh.inference.factory import make_segmenter
from losh.inference.options import Options
from losh.inference.segmenter import SampleSet, Segmenter

DATA, OUT = Path("data"), Path("metrics/probe.json")
MEASURES = [
    *("own_before", "own_after", "other_before", "other_after"),
    *("changed", "changed_reworded", "follows"),
]
"""The keys of metrics/probe.json.

own_*, other_*: IoU with the sentence's object, and with the one whose action was swapped in.
changed, changed_reworded: 1 - IoU between the first mask and that after the swap, or after
    rewording the same action.
follows: share of masks that fit the other object better after the swap.
"""
Swaps = list[tuple[Sample, str, Swap]]
"""Samples, each with its kind and its swap."""


def probe(models: list[str], dataset: str, params: EvaluateParams) -> None:
    """Probe models on a MovingShapes dataset, print a table and write metrics/probe.json.

    Args:
        models: model files, experiments or commits; none: the workspace's model.

    Raises:
        UserError: the dataset has no sentence to swap, or a model is missing.
    """
    store = FrameStore(DATA / "frames" / dataset)
    swaps = find_swaps(store, dataset)
    chosen = params.model_dump(include={option.name for option in fields(Options)})
    options = Options(store.index["protocol"], own_text=False, **chosen)
    results = {}
    for model in models or [str(DEFAULT_MODEL)]:
        with TemporaryDirectory() as folder:
            segmenter = make_segmenter(_model_file(model, Path(folder)), pick_device(), options)
            results[model] = rounded(_summary(_measure(segmenter, store, swaps)))
    write_json(OUT, {"dataset": dataset, "rule": params.rule, "models": results})
    lines = [
        [model, kind, row["samples"], *(f"{row[name]:.3f}" for name in MEASURES)]
        for model, kinds in results.items()
        for kind, row in kinds.items()
    ]
    head = ["model", "kind", "samples", *(name.replace("_", " ") for name in MEASURES)]
    print(tabulate(lines, head, tablefmt="github", disable_numparse=True))


def find_swaps(store: FrameStore, dataset: str) -> Swaps:
    """Return the test samples whose action can be swapped.

    Raises:
        UserError: there is none.
    """
    truths = {video: read_truth(values) for video, values in store.index.get("scenes", {}).items()}
    expressions = read_expressions(DATA / "short_text" / f"{dataset}.csv")
    swaps = []
    for sample in build_samples(store, expressions, train=False)[0] if truths else ():
        truth, number = truths[sample.video], int(sample.expression_id)
        kind, meaning = truth.kinds[number], truth.meanings[number]
        if swap := swap_of(truth.scene, meaning, kind, sample.instance, sample.long):
            swaps.append((sample, kind, swap))
    if not swaps:
        raise UserError(
            f"{dataset} has no test sentence whose action can be swapped",
            "Probe a dataset of kind moving_shapes with more test_videos",
        )
    return swaps


def _measure(segmenter: Segmenter, store: FrameStore, swaps: Swaps) -> pd.DataFrame:
    """Predict each sample in its three wordings; the short expression names no action and stays."""
    worded = [
        replace(sample, long=text, sample_id=f"{sample.sample_id} {n}")
        for sample, _, swap in swaps
        for n, text in enumerate((sample.long, swap.text, swap.reworded))
    ]
    wanted = SampleSet(worded, store, DATA)
    predicted = Progress(segmenter.annotated_frames(wanted), "probe", len(worded), unit="sentence")
    masks = {sample.sample_id: found.masks[found.best].copy() for sample, found in predicted}
    rows = []
    for sample, kind, swap in swaps:
        before, after, reworded = (masks[f"{sample.sample_id} {n}"] for n in range(3))
        truths = wanted.truths(sample)
        own, other = truths[sample.instance], truths.get(swap.other, np.zeros_like(before))
        overlaps = [_iou(mask, truth) for truth in (own, other) for mask in (before, after)]
        changes = [1 - _iou(before, mask) for mask in (after, reworded)]
        follows = float(_iou(after, other) > _iou(after, own))
        rows.append([sample.video, kind, *overlaps, *changes, follows])
    return pd.DataFrame(rows, columns=["clip", "kind", *MEASURES])


def _iou(mask: np.ndarray, other: np.ndarray) -> float:
    return float(iou(*areas_of(mask, other)))


def _summary(table: pd.DataFrame) -> dict[str, dict[str, Any]]:
    """Return the means by kind and of `all`, two of them with a 95 % interval over clips."""
    summary = {}
    for kind, rows in [*reversed(list(table.groupby("kind"))), ("all", table)]:
        summary[kind] = {"samples": len(rows)} | rows[MEASURES].mean().to_dict()
        for name in ("changed", "follows") if rows["clip"].nunique() > 1 else ():
            by_clip = rows.groupby("clip")[name].agg(["sum", "count"]).to_numpy(float)
            sums, counts = drawn_sums(by_clip).T
            low, high = percentile_interval(sums / counts, len(by_clip))
            summary[kind][f"{name}_interval"] = {"low": low, "high": high}
    return summary


def _model_file(model: str, folder: Path) -> Path:
    """Return a model's file; that of an experiment or commit is put into `folder`."""
    if is_file(Path(model)):
        return Path(model)
    run = run_named(model)
    if not (run and (file := revision_model(run.commit, folder / DEFAULT_MODEL.name))):
        raise UserError(
            f"{model} is not a model file, nor an experiment or commit whose model is here",
            f"`dvc exp show` lists experiments; the workspace's model is {DEFAULT_MODEL}",
        )
    return file
