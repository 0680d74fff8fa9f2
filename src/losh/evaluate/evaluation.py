"""Stage evaluate: score the trained model on one dataset by its published protocol."""

from collections.abc import Iterable, Sequence
from dataclasses import fields
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams, ZeroShotParams
from losh.core.runtime.distributed import require_shared_folder, stop
from losh.core.runtime.distributed import start as start_processes
from losh.core.runtime.files import content_digest, write_csv, write_json
from losh.core.runtime.precision import tf32_products
from losh.core.runtime.spreadsheets import write_table
from losh.core.runtime.stage import SCRATCH
from losh.data.clips.samples import read_expressions
from losh.data.identity import name_samples
from losh.evaluate.bootstrap import read_table, score_intervals
from losh.evaluate.cases import write_cases
from losh.evaluate.main_scores import main_scores
from losh.evaluate.protocols import WHOLE_VIDEOS as WHOLE_VIDEOS
from losh.evaluate.protocols import protocol_of
from losh.evaluate.setup import DIGITS, EvaluationSetup, ExpressionRow, Result
from losh.evaluate.untrained import score_untrained
from losh.masking.segmenters.factory import Options, make_segmenter
from losh.networks.losh.header import FINE_TUNED
from losh.networks.pretrained.frozen.store import SCENES


def evaluate(
    name: str,
    params: EvaluateParams,
    root: Path = Path("data"),
    metrics: Path = Path("metrics"),
    model: Path | None = None,
    zero_shot: ZeroShotParams | None = None,
    start: Path | None = None,
    scratch: Path = SCRATCH,
) -> dict[str, Any]:
    """Score data/model/model.safetensors (or `model`) on dataset `name`.

    Writes metrics/eval/<name>.json, its main scores to metrics/main/, metrics/plots/<name>/ (for
    `dvc plots`) and data/evaluate/<name>/: the table of samples, each score's interval, pictures,
    strips for the report, a submission.

    Args:
        name: of the dataset.
        params: the section `evaluate`.
        root: the folder data/.
        metrics: the folder metrics/.
        model: another model file.
        zero_shot: the section that sets up SAM 2 for `params.refine`; None: its defaults.
        start: the file of `train.start_from`, for `params.untrained`.
        scratch: keeps the scores before training.
    """
    processes = start_processes()
    try:
        out = root / "evaluate" / name
        require_shared_folder(out, processes)
        store = FrameStore(root / "frames" / name)
        protocol = protocol_of(store.index)
        path = model or root / "model" / "model.safetensors"
        if (root / "features" / name / SCENES).is_file():
            from losh.evaluate.boxes import evaluate_boxes  # imports the detectors

            if not processes.is_main:  # it takes seconds
                return {}
            result = evaluate_boxes(path, name, root, params.rule, processes.device)
            return _write(
                EvaluationSetup(None, store, root, params, processes, out), result, name, metrics
            )
        options = Options(
            store.index["protocol"],
            protocol.own_data,
            stored=root / "candidates" / name,
            zero_shot=lambda: zero_shot or ZeroShotParams(),
            **params.model_dump(include={option.name for option in fields(Options)}),
        )
        segmenter = make_segmenter(path, processes.device, options)
        setup = EvaluationSetup(None, store, root, params, processes, out, model=segmenter)
        expressions = read_expressions(root / "short_text" / f"{name}.csv")
        is_fine_tuned = segmenter.network and segmenter.network.config.get(FINE_TUNED)
        with tf32_products(params.tf32):
            if hasattr(segmenter.tracker, "untrained"):
                from losh.evaluate.subjects import evaluate_with_fallback  # imports the chooser

                result = evaluate_with_fallback(setup, expressions, name, scratch)
            else:
                result = protocol.evaluate(setup, expressions, name)
            if params.untrained and start and is_fine_tuned:
                make = partial(make_segmenter, start, processes.device, options)
                identity = content_digest(start), options.zero_shot().model_dump()
                before = score_untrained(setup, protocol, expressions, make, identity, scratch)
                before.add_to(result)
        return _write(setup, result, name, metrics) if processes.is_main else {}
    finally:
        stop()


def _write(setup: EvaluationSetup, result: Result, name: str, metrics: Path) -> dict[str, Any]:
    for why in result.skipped[:10]:
        print(f"skipped: {why}")
    overlaps = [row.overlap for row in result.rows if row.overlap is not None]
    scores = result.metrics | {"samples": len(overlaps), "skipped": len(result.skipped)}
    scores["scored_samples"] = _name_scored(setup.store, result.rows)
    table = setup.out / "expressions.csv"
    write_rows(table, result.rows)
    intervals = {
        key: {"low": low, "high": high}
        for key, (low, high) in score_intervals(
            read_table(table), pd.json_normalize(scores).columns
        ).items()
    }
    write_json(setup.out / "intervals.json", rounded(intervals))
    for key, interval in intervals.items():
        *sections, score = key.split(".")
        if score in (
            "mean_iou",
            "box_accuracy",
        ):  # in metrics/ too, for `losh summary` and `dvc metrics`
            part = scores
            for section in sections:
                part = part[section]
            part[f"{score}_interval"] = interval
    write_plots(metrics / "plots" / name, overlaps)
    write_cases(setup, result.rows)
    summary = rounded(scores)
    write_json(metrics / "eval" / f"{name}.json", summary)
    write_json(metrics / "main" / f"{name}.json", main_scores(name, summary))
    return summary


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
        for row in sorted(rows, key=lambda row: row.key)
    ]
    write_table(path, table, columns)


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
