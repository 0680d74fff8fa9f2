"""Write an evaluation's result to metrics/ and data/evaluate/."""

from collections.abc import Iterable, Sequence
from dataclasses import fields
from functools import reduce
from operator import getitem
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.published_scores import is_of_another_release
from losh.core.runtime.files import write_csv, write_json
from losh.core.runtime.notes import follows_check
from losh.core.runtime.spreadsheets import write_table
from losh.data.sample_digest import name_samples
from losh.evaluate.bootstrap import read_table, score_intervals
from losh.evaluate.cases import write_cases
from losh.evaluate.empty_masks import note_empty_masks
from losh.evaluate.main_scores import (
    GAPS,
    LOWERED,
    MODEL_LABELS,
    PUBLISHED,
    REFUSED,
    SCORED,
    SUBMISSION,
    VARIANT,
    main_scores,
    marks_of,
)
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.evaluate.masks import NO_MASKS
from losh.evaluate.metric_names import column_of
from losh.evaluate.setup import DIGITS, ExpressionRow, Result, Setup
from losh.evaluate.subset import subset_marks
from losh.inference.uncached_size import UncachedSize


def scores_of(setup: Setup, result: Result) -> dict[str, Any]:
    """Return a result's scores, with the marks that a reader must know of."""
    for why in result.skipped[:10]:
        print(f"skipped: {why}")
    count = sum(row.overlap is not None for row in result.rows)
    result.metrics[SCORED] = _name_scored(setup.store, result.rows)
    scores: dict[str, Any] = result.metrics | {"samples": count, "skipped": len(result.skipped)}
    scores |= _marks(setup, result.rows) | subset_marks(setup, result)
    as_in_papers = scores.get("davis_unsupervised", {}).get("mean", scores)
    if beside := [
        f"{title} {100 * ours:.1f} here, {100 * published[setup.name]:.1f} published"
        for title, published, ours in (
            ("mAP", setup.params.published_map, scores.get("map_all_queries")),
            ("J&F", setup.params.published_j_and_f, as_in_papers.get("j_and_f")),
        )
        if published and setup.name in published and ours is not None
        if not is_of_another_release(published[setup.name], setup.store.index["kind"], count)
    ]:
        scores[PUBLISHED] = "; ".join(beside)
    return scores


def write_result(setup: Setup, result: Result, metrics: Path) -> dict[str, Any]:
    """Write the scores, tables, plots and pictures of a dataset; return the scores."""
    name, scores = setup.name, scores_of(setup, result)
    overlaps = [row.overlap for row in result.rows if row.overlap is not None]
    table = setup.out / "expressions.csv"
    write_rows(table, result.rows)
    found = score_intervals(read_table(table), pd.json_normalize(scores).columns)
    intervals = {key: {"low": low, "high": high} for key, (low, high) in found.items()}
    write_json(setup.out / "intervals.json", rounded(intervals))
    for key, interval in intervals.items():
        *sections, score = key.split(".")
        if score in ("mean_iou", "box_accuracy"):  # for `losh summary` and `dvc metrics`
            reduce(getitem, sections, scores)[f"{score}_interval"] = interval
    # Of a user's whole videos the precisions count frames, and so must their plot.
    frames = [
        j for row in result.rows if row.visible_frames for _, j, seen in row.over_time if seen
    ]
    write_plots(metrics / "plots" / name, frames or overlaps)
    write_cases(setup, result.rows)
    summary = rounded(scores)
    write_json(metrics / "eval" / f"{name}.json", summary)
    write_json(metrics / "main" / f"{name}.json", main_scores(name, summary))
    if overlaps or SUBMISSION not in scores:
        print(
            f"evaluate: wrote the scores of {len(overlaps)} samples to {metrics}/eval/{name}.json"
        )
    note_empty_masks(result.rows, f"of {name}")
    for mark in () if follows_check() else marks_of(summary):  # the stage report prints them
        print(f"note: the scores of {name} {mark}")
    return summary


def _marks(setup: Setup, rows: list[ExpressionRow]) -> dict[str, str]:
    """Say where the scores are not those of model.safetensors as it was trained."""
    epoch, changes = setup.params.epoch, []
    has_masks = setup.masks is not NO_MASKS  # boxes are scored without them
    job = setup.job
    if epoch and (job or not has_masks):
        changes.append("the last epoch" if epoch == "last" else f"epoch {epoch}")
    size = job.options.input_size(job.model.config) if job and job.has_network else None
    if isinstance(size, UncachedSize):
        changes.append(f"an input of {size.short_side} by at most {size.long_side} px")
    marks = {VARIANT: " and ".join(changes)} if changes else {}
    if videos := {row.video for row in rows if row.lowered_to}:
        marks[LOWERED] = f"memory ran out for {len(videos)} video(s), which were read in parts"
    if missing := sum(row.missing_masks or 0 for row in rows):
        marks[GAPS] = f"{missing} of {sum(row.frames for row in rows)} masks count as empty"
    if refused := sum(bool(row.refused) for row in rows):
        marks[REFUSED] = f"{refused} of {len(rows)} sentences"
    return marks | _model_labels(setup, rows)


def _model_labels(setup: Setup, rows: list[ExpressionRow]) -> dict[str, str]:
    """Say which scored sentences of a user's folder have a model's masks as their truth."""
    if not setup.store.traits.has_own_labels:
        return {}
    table = setup.expressions()
    scored = table[table["video"].isin({row.video for row in rows})]
    if not (makers := [name for name in scored.get("made_by", ()) if name]):
        return {}
    what = f"made the true masks of {len(makers)} of {len(scored)} sentences"
    return {MODEL_LABELS: f"{', '.join(sorted({*makers}))} {what}"}


def _name_scored(store: FrameStore, rows: Iterable[ExpressionRow]) -> dict[str, str]:
    """Return split -> the name of its scored samples."""
    splits: dict[str, list[tuple[str, ...]]] = {}
    for row in rows:
        if row.overlap is not None:
            sample = row.video, row.expression_set, row.instance, row.text, str(row.frame)
            splits.setdefault(row.split or store.videos[row.video]["split"], []).append(sample)
    return {split: name_samples(store, samples, "sample") for split, samples in splits.items()}


def rounded(value: Any) -> Any:
    """Round the floats of nested mappings to DIGITS."""
    if isinstance(value, dict):
        return {key: rounded(item) for key, item in value.items()}
    return round(value, DIGITS) if isinstance(value, float) else value


def write_rows(path: Path, rows: Iterable[ExpressionRow]) -> None:
    """Write the table as CSV, ordered by key: the same rows in any order give the same bytes."""
    names = [column.name for column in fields(ExpressionRow)]
    rows = list(rows)
    columns = names[: names.index("box_iou")]
    optional = names[len(columns) : names.index("found")]
    columns += [name for name in optional if any(getattr(row, name) is not None for row in rows)]
    table = [
        [_cell(getattr(row, name)) for name in columns]
        + [_cell(row.metrics.get(name)) for name in MASK_METRICS]
        for row in sorted(rows, key=lambda row: row.key)
    ]
    write_table(path, table, [*map(column_of, columns), *MASK_METRICS])


def write_plots(folder: Path, overlaps: Sequence[float]) -> None:
    """Write `precision.csv` and `iou_histogram.csv`, the data of `dvc plots`.

    Columns: `threshold,precision` (0.50 ... 0.95, strictly greater) and `iou,count`. Without a
    sample the files have no rows: DVC expects the files.

    Args:
        folder: where to.
        overlaps: IoU (or J) of each sample, 0 to 1. `iou` is the middle of a bin of width 0.05
            that includes its lower end; the last one includes 1 too.
    """
    values = np.array(overlaps, np.float64)
    precision, histogram = [], []
    if len(values):
        thresholds = [percent / 100 for percent in range(50, 100, 5)]
        precision = [[f"{t:.2f}", _cell(float(np.mean(values > t)))] for t in thresholds]
        counts, edges = np.histogram(values, np.arange(21) / 20)
        middles = (edges[:-1] + edges[1:]) / 2
        histogram = [[f"{iou:.3f}", n] for iou, n in zip(middles, counts, strict=True)]
    write_csv(folder / "precision.csv", precision, ["threshold", "precision"])
    write_csv(folder / "iou_histogram.csv", histogram, ["iou", "count"])


def _cell(value: Any) -> Any:
    if isinstance(value, bool):
        return int(value)
    return f"{value:.6f}" if isinstance(value, float) else value
