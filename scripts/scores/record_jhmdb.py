"""Compute the tables of the test on JHMDB from the kept samples, write them, and print them.

Usage: python scripts/scores/record_jhmdb.py [--keep]

gain.csv compares LoSh with its base, cues.csv splits that gain by what tells two people apart, and
controls.csv compares the other rows with both. With --keep, the planned experiments that this clone
has run are first added to metrics/real_video/jhmdb_gain. A run belongs to a row by all parameters
that it reads, and replaces the run of that row and seed.
"""

import argparse
import json
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from scipy import stats

from losh.core.dotted import flat
from losh.core.params.flow import is_checkpoint_name
from losh.core.recipes import recipe_values
from losh.core.runtime.files import atomic_write
from losh.data.clips.pairing import OPPOSITES, SAME, Clip
from losh.errors import UserError, friendly
from losh.evaluate.bootstrap import (
    SAMPLE,
    drawn_sums,
    paired_intervals,
    percentile_interval,
    read_table,
)
from losh.evaluate.report.control import SET_BY_ROWS
from losh.experiments.runs import Experiment, read_experiments, sample_table

_ROOT = Path(__file__).resolve().parents[2]
FOLDER = _ROOT / "metrics/real_video/jhmdb_gain"
_CLIPS, _PAIRS = "jhmdb_sentences", "jhmdb_pairs"
_DECIDING = "right_same_action"
_SCORES = {
    _DECIDING: (_PAIRS, "sets.same_action.right_object"),
    "right_other_action": (_PAIRS, "sets.other_action.right_object"),
    "pairs_mean_iou": (_PAIRS, "mean_iou"),
    "mean_iou": (_CLIPS, "mean_iou"),
    "overall_iou": (_CLIPS, "overall_iou"),
    "map_all_queries": (_CLIPS, "map_all_queries"),
}
"""A column of the records -> its dataset, and its key in metrics/eval."""
_KEPT = [*SAMPLE, "intersection", "union", "right_object", "sources"]
_CUES = "samples/cues.csv.xz"

_SHORT = {
    "model.cross_attention": False,
    "train.losses.intersection": 0,
    "train.losses.consistency": 0,
}
_BASE = _SHORT | {"model.short_stream": False}
_AUGMENTED = _BASE | {"train.augmentation.short_text": 0.5}
_UNFILTERED = {"train.losses.ambiguous_short": "released"}
_RATES = "train.learning_rate", "train.backbone_learning_rate", "train.muon_learning_rate"
_THIRD = dict(zip(_RATES, (6.7e-4, 6.7e-4, 1.33e-3), strict=True))
_THRICE = dict(zip(_RATES, (6e-3, 6e-3, 1.2e-2), strict=True))
_CONTROLS: dict[str, dict[str, Any]] = {
    "augmentation": _AUGMENTED,
    "augmentation_unfiltered": _AUGMENTED | _UNFILTERED,
    "short": _SHORT,
    "all_unfiltered": _UNFILTERED,
    "base_third": _BASE | _THIRD,
}
"""A row of controls_plan.md -> what it changes in the recipe."""
_TESTED: dict[str, dict[str, Any]] = {"base": _BASE, "all": {}, **_CONTROLS}
_TUNED = {
    " ".join(["flow.model=dis", *(f"{key}={rate}" for key, rate in rates.items())]): _BASE | rates
    for rates in ({}, _THIRD, _THRICE)
}
"""The same of plan.md's tuning, by the `changes` of tuning.csv."""


def keep(folder: Path) -> None:
    """Add this clone's planned runs: the tuning's scores, and the test's scores and samples."""
    recipe, tuning = (
        flat(recipe_values(name, _ROOT / "recipes"))
        for name in ("losh_jhmdb_dinov2", "losh_jhmdb_dinov2_dev")
    )
    test = recipe | {f"datasets.{_PAIRS}.test_pairs": 2716}
    for run in read_experiments(all_commits=True)[::-1]:  # so that the newest stays
        if run.name == run.baseline or not {_CLIPS, _PAIRS} <= run.scores.keys():
            continue
        seed = run.params["train.seed"]
        scores = {name: run.scores[dataset].get(key) for name, (dataset, key) in _SCORES.items()}
        if seed in range(11, 16) and (row := _planned(run, test, _TESTED)):
            _keep_samples(folder, run, row, seed)
            changed = (key for key, value in run.params.items() if recipe.get(key) != value)
            changes = " ".join(f"{k}={run.params[k]}" for k in changed if k not in SET_BY_ROWS)
            line = {"row": row, "seed": seed, "changes": changes} | scores
            _add_line(folder / "runs.csv", line, ["row", "seed"])
        elif seed in range(2) and (changes := _planned(run, tuning, _TUNED)):
            line = {"row": "base", "seed": seed, "changes": changes} | scores
            _add_line(folder / "tuning.csv", line, ["changes", "seed"])
        else:
            print(f"{run.name} is not kept: no plan has its parameters and seed, or it edits code")


def _planned(run: Experiment, recipe: dict[str, Any], rows: dict[str, dict[str, Any]]) -> str:
    """Return the row that has all the parameters which a run reads; "" if none has."""
    free = {"train.seed", *run.unread, *(f"datasets.{name}.source" for name in (_CLIPS, _PAIRS))}
    if not is_checkpoint_name(run.params["flow.checkpoint"]):  # a copy of the recipe's download
        free.add("flow.checkpoint")
    ran = recipe | run.params  # an earlier release lacks the newer keys
    for row, changes in rows.items():
        planned = recipe | changes
        if not run.code and all(ran[key] == planned.get(key) for key in ran.keys() - free):
            return row
    return ""


def _keep_samples(folder: Path, run: Experiment, row: str, seed: int) -> None:
    tables = {}
    for dataset in (_CLIPS, _PAIRS):
        if (table := sample_table(dataset, run.rev)) is None:
            raise UserError(f"DVC's cache lacks the samples of {run.name}", "Run it again")
        tables[dataset] = table
    files = {_file(folder, row, seed, name): table.filter(_KEPT) for name, table in tables.items()}
    same = _of_one_action(tables[_PAIRS])
    files[folder / _CUES] = same.groupby("video")["text"].agg(_cue).rename("cue").reset_index()
    for path, table in files.items():
        with atomic_write(path) as part:
            table.to_csv(part, index=False, float_format="%.10g", compression="xz")


def _of_one_action(pairs: pd.DataFrame) -> pd.DataFrame:
    return pairs[pairs["expression_set"] == SAME]


def _cue(texts: pd.Series) -> str:
    """Return the first of sex, age and colour in which a pair's two sentences differ."""
    people = {Clip("", "", "", text).person for text in texts}
    for cue, (one, other) in zip(("sex", "age"), OPPOSITES, strict=True):
        if people & one and people & other:
            return cue
    return "colour"


def _file(folder: Path, row: str, seed: int, dataset: str) -> Path:
    return folder / "samples" / f"{row}_{seed}_{dataset}.csv.xz"


def _add_line(path: Path, line: dict[str, Any], keys: list[str]) -> None:
    table = pd.concat([*([pd.read_csv(path)] if path.exists() else []), pd.DataFrame([line])])
    with atomic_write(path) as part:
        table.drop_duplicates(keys, keep="last").sort_values(keys).to_csv(part, index=False)


def _runs(folder: Path) -> dict[str, pd.DataFrame]:
    """Return the runs of each row that has all of LoSh's seeds.

    Raises:
        UserError: LoSh and its base have different seeds, or fewer than two.
    """
    runs = pd.read_csv(folder / "runs.csv").sort_values("seed")
    seeds = runs.loc[runs["row"] == "all", "seed"].tolist()
    whole = {str(row): one for row, one in runs.groupby("row") if one["seed"].tolist() == seeds}
    if len(seeds) < 2 or "base" not in whole:
        raise UserError(f"the runs of {folder} are not in pairs", "Run those of docs/results.md")
    return whole


def _samples(folder: Path, runs: pd.DataFrame, dataset: str) -> pd.DataFrame:
    files = (_file(folder, *run, dataset) for run in zip(runs["row"], runs["seed"], strict=True))
    return pd.concat(map(read_table, files), ignore_index=True)


def gain(folder: Path) -> pd.DataFrame:
    """Compare LoSh with its base in each score, by both tests of docs/experiments.md.

    mAP ranks all samples together, and so has no interval over videos.
    """
    losh, base = map(_runs(folder).__getitem__, ("all", "base"))
    intervals = {}
    for dataset in (_CLIPS, _PAIRS):
        ours, theirs = (_samples(folder, runs, dataset) for runs in (losh, base))
        keys = [key for of, key in _SCORES.values() if of == dataset]
        intervals |= {(dataset, k): x for k, x in paired_intervals(ours, theirs, keys).items()}
    lines = []
    for name, place in _SCORES.items():
        low, high = intervals.get(place, (None, None))
        lines.append(
            {"score": name, "base": base[name].mean(), "losh": losh[name].mean()}
            | {"difference": losh[name].mean() - base[name].mean(), "low": low, "high": high}
            | {"p": stats.ttest_rel(losh[name], base[name]).pvalue}
        )
    return pd.DataFrame(lines).round(4)


def _right_by_pair(folder: Path, runs: dict[str, pd.DataFrame]) -> pd.DataFrame:
    """Return each row's share of right choices in each same-action pair, by pair and sources.

    Raises:
        UserError: the rows were scored on different pairs.
    """
    shares = {}
    for row, of_row in runs.items():
        same = _of_one_action(_samples(folder, of_row, _PAIRS))
        shares[row] = same.groupby(["video", "sources"])["right_object"].mean()
    if (table := pd.DataFrame(shares)).isna().any(axis=None):
        raise UserError(f"the runs of {folder} have different pairs", "Use all of JHMDB's clips")
    return table


def _drawn_means(right: pd.DataFrame) -> pd.DataFrame:
    """Return the columns' means in each bootstrap draw of the source videos."""
    sources = [one.split() for one in right.index.get_level_values("sources")]
    sums = drawn_sums(right.assign(pairs=1.0).to_numpy(), sources)
    sums = sums[sums[:, -1] > 0]  # a draw may miss all pairs of a small group
    return pd.DataFrame(sums[:, :-1] / sums[:, -1:], columns=right.columns)


def _cues(folder: Path) -> pd.DataFrame:
    """Split each row's gain over the base by what tells the two people apart."""
    right = _right_by_pair(folder, _runs(folder))
    cue_of = pd.read_csv(folder / _CUES, index_col="video")["cue"]
    lines = []
    for cue in ("sex", "colour", "age"):
        part = right[right.index.get_level_values("video").map(cue_of) == cue]
        drawn, means = _drawn_means(part), part.mean()
        for row in (row for row in _TESTED if row in right and row != "base"):
            low, high = percentile_interval((drawn[row] - drawn["base"]).to_numpy())
            lines.append(
                {"cue": cue, "pairs": len(part), "row": row, "base": means["base"]}
                | {"score": means[row], "difference": means[row] - means["base"]}
                | {"low": low, "high": high}
            )
    return pd.DataFrame(lines).round(4)


def _holm(p_values: pd.Series, family: int) -> pd.Series:
    """Adjust p values by Holm's method (1979); those that the family still lacks count as 1."""
    ascending = p_values.sort_values()
    return (ascending * (family - np.arange(len(ascending)))).cummax().clip(upper=1)


def _controls(folder: Path) -> pd.DataFrame:
    """Compare each finished row of controls_plan.md with the base and with LoSh, as planned."""
    runs, times = _runs(folder), _cpu_ratios(folder)
    drawn, lines = _drawn_means(_right_by_pair(folder, runs)), []
    for row in filter(runs.__contains__, _CONTROLS):
        for against in ("base", "all"):
            ours, theirs = (runs[one][_DECIDING].to_numpy() for one in (row, against))
            # Rounded, since a tie must not depend on the order in which threads add.
            gains = (drawn[row] - drawn[against]).to_numpy().round(12)
            low, high = percentile_interval(gains)
            beyond = min((gains <= 0).sum(), (gains >= 0).sum())
            lines.append(
                {"row": row, "against": against, "score": ours.mean(), "cpu": times.get(row)}
                | {"difference": (ours - theirs).mean(), "low": low, "high": high}
                | {"p_seeds": stats.ttest_rel(ours, theirs).pvalue}
                | {"p_videos": min(1, 2 * (beyond + 1) / (len(gains) + 1))}
            )
    table = pd.DataFrame(lines)
    for test in ("seeds", "videos") if lines else ():
        families = table.groupby("against", group_keys=False)[f"p_{test}"]
        table[f"holm_{test}"] = families.apply(_holm, len(_CONTROLS))
    return table.round(4)


def _cpu_ratios(folder: Path) -> dict[str, float]:
    """Return each control's CPU time over that of `base_third`, which computes what the base does.

    A row's ratio is of the first machine, under `controls` in times.json, that ran both.
    """
    ratios: dict[str, float] = {}
    for machine in json.loads((folder / "times.json").read_text()).get("controls", []):
        means = pd.Series(machine["cpu_seconds"]).groupby(lambda run: run.rpartition("_")[0]).mean()
        if "base_third" in means:
            ratios = dict(means / means["base_third"]) | ratios
    return ratios


def main() -> None:
    """Keep the runs if asked to, and write and print the tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keep", action="store_true")
    if parser.parse_args().keep:
        keep(FOLDER)
    tables = {"gain": gain(FOLDER), "cues": _cues(FOLDER), "controls": _controls(FOLDER)}
    for name, table in tables.items():
        if len(table):
            with atomic_write(FOLDER / f"{name}.csv") as part:
                table.to_csv(part, index=False)
            print(f"{name}.csv\n{table.to_string(index=False)}\n")


if __name__ == "__main__":
    friendly(main)()
