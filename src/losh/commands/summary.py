"""`losh summary`, with which `make run` ends: the scores, and where to look next."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

from tabulate import tabulate

from losh.core.configuration import load_params
from losh.core.params import FolderParams, Params
from losh.core.reuse.dvc_files import STAGES
from losh.core.runtime.files import is_file
from losh.core.runtime.git import text_at
from losh.core.runtime.timing import read_records
from losh.errors import UserError
from losh.evaluate.main_scores import (
    BRIEF,
    GIVEN,
    SUBMISSION,
    main_keys,
    marks_of,
    parts_of,
    sole_split,
)
from losh.networks.losh.header import config_of
from losh.report.control import EFFECTS, Control, recorded_control
from losh.report.dataset import read_training
from losh.report.provenance import Provenance
from losh.report.scores import (
    KINDS,
    ORACLE,
    UNTRAINED,
    code_changes,
    dropped_start,
    kind_score,
    numbers,
    parameter_count,
    partial_start,
    predictor_name,
    skipped_steps,
    splits_of,
    subject_table,
)

SHOWN = (
    "mean_iou",
    "overall_iou",
    "precision_at_50",
    "precision_at_90",
    "map_all_queries",
    "map_best_query",
)
START = "before training"
NEXT = {
    "data/evaluate/*/pictures/": "cases (green: truth, red: prediction)",
    "data/evaluate/*/expressions.csv": "the scores of every expression",
    "metrics/train/curves.png": "the training's curves (or `dvc plots show`)",
}


def recorded_scores() -> dict[str, dict[str, Any]]:
    """Return the scores of the datasets in params.yaml; metrics/ may hold others, too."""
    paths = {name: Path(f"metrics/eval/{name}.json") for name in sorted(load_params().datasets)}
    return {
        name: json.loads(path.read_text(encoding="utf-8"))
        for name, path in paths.items()
        if is_file(path)
    }


def print_summary(brief: bool = False) -> None:
    """Print each dataset's scores next to the trivial predictors', and where the tables are.

    Args:
        brief: only the main scores; those of one dataset fit a screen of 80 x 24.
    """
    params = load_params()
    model = params.zero_shot_model or _network_name(params)
    effects, text = text_at(None, EFFECTS), Path("params.yaml").read_text(encoding="utf-8")
    training, provenance = read_training(), Provenance()
    recorded, start = recorded_scores(), params.fallback_model or START
    for dataset, scores in recorded.items():
        if not scores["samples"] and SUBMISSION in scores:
            print(
                f"\n{dataset}: the score comes from the benchmark's server; {scores[SUBMISSION]}."
            )
            continue
        print(
            f"\n{f'{dataset} {sole_split(scores)}'.strip()}: {scores['samples']} samples"
            + (f", {scores['skipped']} skipped" if scores["skipped"] else "")
        )
        for mark in marks_of(scores):
            print(f"These scores {mark}.")
        if why := provenance.outdated(dataset) or _edited_folder(dataset, params):
            print(f"These are the scores of an earlier run: {why}. Run `dvc repro`.")
        splits, name = splits_of(scores), "earlier run" if why else model
        if GIVEN in scores:
            name = "given masks"
        if brief:
            _print_main_scores(scores, name, start)
        elif splits:
            _print_splits(scores, start)
        else:
            _print_scores(scores, name, start)
        for split, part in (splits or {"": scores}).items():
            if "mean_iou_interval" in part:
                score = f"{split} mean_iou {_with_interval(part)}".strip()
                print(f"\n{score}: 95 % interval, bootstrap over clips")
            if "kinds" in part and not brief:
                _print_kinds(part["kinds"], split or name)
        if table := subject_table(Path("data/evaluate") / dataset):
            print("\n" + tabulate(table.rows, table.header, "plain"), *table.notes, sep="\n")
        if "valid" in training.get("held_out", {}).get(dataset, {}):
            print("\nThe split valid chose the epoch, so its scores are too good.")
        if name == "LoSh" and (
            control := recorded_control(effects, text, dataset, scores, training)
        ):
            _print_effect(params.model.base, control)
    if note := skipped_steps(training):
        print(f"\n{note}")
    if note := dropped_start(training) or partial_start(training):
        print(f"\nThe model was {note}.")
    if note := code_changes(training):
        print(f"\nThe training was {note}.")
    if not brief and (count := parameter_count(training)):
        print(f"\nThe model has {count}.")
    if not brief:
        _print_times()
    print("\nlook next:")
    if brief:
        print(f"  {'losh summary --all':33}all scores, and each stage's time")
    experiment = {f"dvc exp run -S {_change(params)}": "change a parameter; then `losh compare`"}
    has_samples = any(scores["samples"] for scores in recorded.values())
    places = {key: x for key, x in NEXT.items() if has_samples or not key.startswith("data/")}
    for where, what in (places | experiment).items():
        print(f"  {where:32} {what}")
    page = Path("metrics/report/index.html")
    if page.is_file():
        print(f"\nthe whole report, to open in a browser: {page}")


def _edited_folder(name: str, params: Params) -> str:
    """Say if a user's folder was edited after its last run, which dvc.lock cannot show."""
    if isinstance(dataset := params.datasets[name], FolderParams):
        from losh.data.download.versions import has_changed  # imports OpenCV

        with suppress(UserError, OSError):  # the stage check names the fault
            if has_changed(name, dataset):
                return f"the files of {name} have changed"
    return ""


def _print_times() -> None:
    """Print the time and memory of the longer stages."""
    order = {stage: place for place, stage in enumerate(STAGES)}
    records = [(name, one) for name, one in read_records().items() if one.seconds >= 1]
    if records:
        print("\ntime and peak memory of each stage's last run")
    for name, record in sorted(
        records, key=lambda x: order.get(x[0].partition("@")[0], len(order))
    ):
        gpu = f", {record.gpu_memory_mb} MB of GPU memory" if record.gpu_memory_mb else ""
        is_plain = record.processes == 1 and record.device.startswith("CPU")
        where = "" if is_plain else f"   processes: {record.processes}, {record.device}{gpu}"
        print(f"  {name:32}{record.seconds:>10.1f} s{record.memory_mb:>8} MB{where}")


def _network_name(params: Params) -> str:
    """Name the scored network; where nothing is trained, by its file and not by the recipe."""
    file = None if params.train.epochs else params.train.start.file
    model = (config_of(file) if file else {}).get("model", params.model.model_dump())
    return "LoSh" if model.get("short_stream") else model.get("base", params.model.base)


def _change(params: Params) -> str:
    """Suggest another value for a parameter that acts on this run."""
    if params.trial:
        return "trial=null"
    if params.train.epochs:
        return f"train.epochs={2 * params.train.epochs}"
    if params.train.start.masks:
        return "train.start_from=OTHER_MASKS"
    if params.zero_shot_model:
        rule = "long_short" if params.evaluate.candidates == "best" else "best"
        return f"evaluate.candidates={rule}"
    return f"evaluate.threshold={0.4 if params.evaluate.threshold == 0.5 else 0.5}"


def _print_effect(base: str, control: Control) -> None:
    """Print the recorded scores of the base pipeline alone beside those of this run."""
    print(f"\nwhat LoSh adds ({control.title})")
    for name, (without, ours) in control.rows.items():
        print(f"  {name:24}{base} {without:.3f}, LoSh {ours:.3f}")
    if control.caveat:
        print(f"  not like with like: {control.caveat}")


def _print_main_scores(scores: dict[str, Any], model: str, start: str = START) -> None:
    """Print three scores each of the model, of its splits or sets, and of trivial predictors."""
    rows = _with_untrained(parts_of(scores), parts_of(scores.get(UNTRAINED, {})), start, model)
    rows |= _baselines({"": scores} | splits_of(scores), oracle=False)
    keys = main_keys(rows.values())
    table = {"": keys} | {
        label: [f"{row[key]:.3f}" if key in row else "-" for key in keys]
        for label, row in rows.items()
        if row.keys() & keys
    }
    for label, cells in table.items():
        print(f"{label:>30}" + "".join(f"{cell:>16}" for cell in cells))


def _baselines(parts: dict[str, dict[str, Any]], oracle: bool = True) -> dict[str, dict[str, Any]]:
    """Label the scores of the trivial predictors in each part; "" is the whole dataset."""
    return {
        ", ".join(filter(None, map(predictor_name, (split, name)))): part["trivial"][name]
        for split, part in parts.items()
        for name in _last(part.get("trivial", {}))
        if oracle or name != ORACLE
    }


def _with_untrained(
    parts: dict[str, dict[str, Any]], before: dict[str, dict[str, Any]], start: str, model: str = ""
) -> dict[str, dict[str, Any]]:
    """Label the scores of each part, "" as `model`; those of `before` follow as `start`.

    Above such a row the model is not named: the difference is the training's, not its method's.
    """
    rows = {}
    for name, part in parts.items():
        rows[predictor_name(name) or ("after training" if before.get(name) else model)] = part
        if before.get(name):
            sample = f" ({n} clips)" if (n := before[name].get("sampled_videos")) else ""
            rows[f"{predictor_name(name)}, {start}{sample}".removeprefix(", ")] = before[name]
    return rows


def _print_splits(scores: dict[str, Any], start: str) -> None:
    """Print a table of the usual scores with a row per split, and one of the others."""
    parts = _with_untrained(splits_of(scores), splits_of(scores.get(UNTRAINED, {})), start)
    rows = {label: numbers(part) for label, part in parts.items()}
    keys = list(dict.fromkeys(key for row in rows.values() for key in row))
    usual = [key for key in dict.fromkeys(("j_and_f", *BRIEF)) if key in keys]
    with_baselines = rows | _baselines(splits_of(scores))
    table = [[label, *map(row.get, usual)] for label, row in with_baselines.items()]
    print(tabulate(table, ["", *usual], "plain", ".3f", missingval="-"))
    others = [[key, *(row.get(key) for row in rows.values())] for key in keys if key not in usual]
    if others:
        print("\n" + tabulate(others, ["", *rows], "plain", ".3f", missingval="-"))


def _print_scores(scores: dict[str, Any], model: str, start: str = START) -> None:
    """Print all scores but those of kinds: the usual ones as a table, the others a line each."""
    before = scores.get(UNTRAINED, {})
    keys = [key for key in ("j_and_f", *SHOWN) if key in scores]
    if keys:
        _print_row("", keys)
        rows = _with_untrained({"": scores}, {"": before}, start, model) | _baselines({"": scores})
        for label, row in rows.items():
            _print_row(label, [f"{row[key]:.3f}" if key in row else "-" for key in keys])
    earlier = numbers(before)
    for name, value in numbers(scores).items():
        if name not in keys:
            beside = f"   {start} {earlier[name]:.3f}" if name in earlier else ""
            print(f"{name:>48} {value:.3f}{beside}")


def _print_row(name: str, cells: list[str]) -> None:
    """Print a row whose cells end at fixed columns, however long its name is."""
    line = f"{name:>32}"
    for i, cell in enumerate(cells):
        line += cell.rjust(32 + 17 * (i + 1) - len(line))
    print(line)


def _print_kinds(kinds: dict[str, Any], model: str) -> None:
    trivial, score = _last(next(iter(kinds.values())).get("trivial", {})), kind_score(kinds)
    print(f"\n{score} where ...")
    heads = [predictor_name(name) for name in trivial]
    widths = [max(8, len(head) + 2) for head in heads]
    print(
        f"{'':34}{'samples':>8}{model:>22}"
        + "".join(f"{head:>{width}}" for head, width in zip(heads, widths, strict=True))
    )
    for key, name in KINDS.items():
        if key in kinds:
            row = kinds[key]
            cells = (f"{row['trivial'][name]:.3f}" for name in trivial)
            print(
                f"{name:34}{row['samples']:8d}{_with_interval(row, score):>22}"
                + "".join(f"{cell:>{width}}" for cell, width in zip(cells, widths, strict=True))
            )


def _last(trivial: dict[str, Any]) -> list[str]:
    """Return the predictors' keys with the oracle at the end: it is not a competitor."""
    return sorted(trivial, key=lambda name: name == ORACLE)


def _with_interval(row: dict[str, Any], score: str = "mean_iou") -> str:
    """Write a score with its interval, where there is one: `0.577 (0.541, 0.612)`."""
    text = f"{row[score]:.3f}" if score in row else "-"
    interval = row.get(f"{score}_interval")
    return f"{text} ({interval['low']:.3f}, {interval['high']:.3f})" if interval else text
