"""Compute the tables of the test on JHMDB from the kept samples, write them, and print them.

Usage: python scripts/scores/record_jhmdb.py [--keep]

halves.csv compares four rows on each half of JHMDB and on both, and cues_of_both.csv splits their
gain by what tells two people apart. Three tables are of the test half alone: gain.csv compares LoSh
with its base, controls.csv the other rows with both, and cues.csv splits those gains.
With --keep, the planned experiments that this clone has run are first added to
metrics/real_video/jhmdb_gain. A run belongs to a row by all parameters that it reads, and replaces
the run of that row, seed and half.
"""

import argparse
import json
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from scipy import stats

from losh.core.dotted import flat
from losh.core.media.masks import iou
from losh.core.params.flow import is_checkpoint_name
from losh.core.recipes import recipe_values
from losh.core.runtime.files import atomic_write
from losh.data.clips.pairing import OPPOSITES, OTHER, SAME, Clip
from losh.errors import UserError, friendly
from losh.evaluate.bootstrap import (
    SAMPLE,
    drawn_sums,
    paired_intervals,
    percentile_interval,
    read_table,
)
from losh.experiments.runs import Experiment, read_experiments, sample_table
from losh.report.control import SET_BY_ROWS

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
_DIGITS = 8
"""Of the tables of both halves: enough that the manual rounds only once."""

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
_SWAPPED = "swapped"
"""The split that scores the dev half, and the folder of its runs."""
_OF_BOTH = {row: _TESTED[row] for row in ("base", "augmentation", "short", "all")}
"""The rows of swapped_plan.md."""
_AMONG = [("short", "augmentation"), ("all", "augmentation"), ("all", "short")]
"""Its comparisons of the rows with each other."""


def keep(folder: Path) -> None:
    """Add this clone's planned runs: the tuning's scores, and the test's scores and samples."""
    recipe, tuning = (
        flat(recipe_values(name, _ROOT / "recipes"))
        for name in ("losh_jhmdb_dinov2", "losh_jhmdb_dinov2_dev")
    )
    test = recipe | {f"datasets.{_PAIRS}.test_pairs": 2716}
    swapped = recipe | {f"datasets.{name}.split": _SWAPPED for name in (_CLIPS, _PAIRS)}
    swapped[f"datasets.{_PAIRS}.test_pairs"] = 2988
    for run in read_experiments(all_commits=True)[::-1]:  # so that the newest stays
        if run.name == run.baseline or not {_CLIPS, _PAIRS} <= run.scores.keys():
            continue
        seed = run.params["train.seed"]
        scores = {name: run.scores[dataset].get(key) for name, (dataset, key) in _SCORES.items()}
        of_test = _planned(run, test, _TESTED)
        if seed in range(11, 16) and (row := of_test or _planned(run, swapped, _OF_BOTH)):
            place = folder if of_test else folder / _SWAPPED
            _keep_samples(place, run, row, seed)
            changed = (key for key, value in run.params.items() if recipe.get(key) != value)
            changes = " ".join(f"{k}={run.params[k]}" for k in changed if k not in SET_BY_ROWS)
            line = {"row": row, "seed": seed, "changes": changes} | scores
            _add_line(place / "runs.csv", line, ["row", "seed"])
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
        paired = paired_intervals(ours, theirs, keys, expanded=False)  # as the plans fixed it
        intervals |= {(dataset, key): x for key, x in paired.items()}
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


def _cues(*folders: Path) -> pd.DataFrame:
    """Split each row's gain over the base by what tells the two people apart, in these halves."""
    right = pd.concat([_right_by_pair(one, _runs(one)) for one in folders], join="inner")
    cue_of = pd.concat(pd.read_csv(one / _CUES, index_col="video")["cue"] for one in folders)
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
    return pd.DataFrame(lines).round(4 if len(folders) == 1 else _DIGITS)


def _holm(p_values: pd.Series, family: int) -> pd.Series:
    """Adjust p values by Holm's method (1979); those that the family still lacks count as 1."""
    ascending = p_values.sort_values()
    return (ascending * (family - np.arange(len(ascending)))).cummax().clip(upper=1)


def _tests(ours: np.ndarray, theirs: np.ndarray, drawn: pd.Series) -> dict[str, float]:
    """Test two rows by their scores by seed, and by their difference in each draw of videos."""
    gains = drawn.to_numpy().round(12)  # a tie must not depend on the order in which threads add
    low, high = percentile_interval(gains)
    beyond = min((gains <= 0).sum(), (gains >= 0).sum())
    return (
        {"difference": (ours - theirs).mean(), "low": low, "high": high}
        | {"p_seeds": stats.ttest_rel(ours, theirs).pvalue}
        | {"p_videos": min(1, 2 * (beyond + 1) / (len(gains) + 1))}
    )


def _controls(folder: Path) -> pd.DataFrame:
    """Compare each finished row of controls_plan.md with the base and with LoSh, as planned."""
    runs, times = _runs(folder), _cpu_ratios(folder)
    drawn, lines = _drawn_means(_right_by_pair(folder, runs)), []
    for row in filter(runs.__contains__, _CONTROLS):
        for against in ("base", "all"):
            ours, theirs = (runs[one][_DECIDING].to_numpy() for one in (row, against))
            lines.append(
                {"row": row, "against": against, "score": ours.mean(), "cpu": times.get(row)}
                | _tests(ours, theirs, drawn[row] - drawn[against])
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


def _terms(folder: Path) -> pd.DataFrame:
    """Return the terms of each score of a half: a `part` and a `whole` per sample, row and seed.

    Raises:
        UserError: a row lacks a seed.
    """
    runs, parts = _runs(folder), []
    if missing := _OF_BOTH.keys() - runs.keys():
        raise UserError(f"{folder} lacks runs of {min(missing)}", "Run those of docs/results.md")
    for row, seed in product(_OF_BOTH, runs["all"]["seed"]):
        pairs, clips = (read_table(_file(folder, row, seed, name)) for name in (_PAIRS, _CLIPS))
        same, other = (pairs[pairs["expression_set"] == kind] for kind in (SAME, OTHER))
        for score, (table, part, whole) in {
            "right_same_action": (same, same["right_object"], 1),
            "right_other_action": (other, other["right_object"], 1),
            "right_all_pairs": (pairs, pairs["right_object"], 1),
            "pairs_mean_iou": (pairs, iou(pairs["intersection"], pairs["union"]), 1),
            "mean_iou": (clips, iou(clips["intersection"], clips["union"]), 1),
            "overall_iou": (clips, clips["intersection"], clips["union"]),
        }.items():
            names = {"score": score, "row": row, "seed": seed}
            parts.append(table[["video", "sources"]].assign(**names, part=part, whole=whole))
    return pd.concat(parts, ignore_index=True)


def _compared(terms: pd.DataFrame, among: list[tuple[str, str]]) -> Iterator[dict[str, Any]]:
    """Yield one score of each row with its difference from the base, then the differences `among`.

    Raises:
        UserError: the rows were scored on different samples.
    """
    by_seed = terms.groupby(["seed", "row"])[["part", "whole"]].sum().unstack()
    scores = by_seed["part"] / by_seed["whole"]
    sums = terms.groupby(["video", "sources", "row"])[["part", "whole"]].sum().unstack()
    if sums.isna().any(axis=None):
        raise UserError("the runs of one half have different samples", "Use all of JHMDB's clips")
    sources = [one.split() for one in sums.index.get_level_values("sources")]
    drawn = pd.DataFrame(drawn_sums(sums.to_numpy(float), sources), columns=sums.columns)
    means = drawn["part"] / drawn["whole"]
    for row, against in [*((row, "base") for row in _OF_BOTH), *among]:
        line = {"row": row, "against": against, "mean": scores[row].mean()}
        if row != against:
            ours, theirs = scores[row].to_numpy(), scores[against].to_numpy()
            line |= _tests(ours, theirs, means[row] - means[against])
        yield line


def _halves(folder: Path) -> pd.DataFrame:
    """Compare the rows of swapped_plan.md on each half, and on the pooled runs of both.

    Only the comparisons that this plan tests get Holm's p values.

    Raises:
        UserError: a run is missing.
    """
    places = {"test": folder, "dev": folder / _SWAPPED}
    terms = {half: _terms(place) for half, place in places.items()}
    if {*terms["test"]["seed"]} != {*terms["dev"]["seed"]}:
        raise UserError("the halves have different seeds", "Run those of docs/results.md")
    terms["both"] = pd.concat(terms.values())
    runs = pd.concat({half: pd.read_csv(place / "runs.csv") for half, place in places.items()})
    lines = []
    for half, of_half in terms.items():
        for score, part in of_half.groupby("score", sort=False):
            compared = _compared(part, _AMONG if half == "both" else [])
            lines += [{"half": half, "score": score} | line for line in compared]
        ranked = (runs if half == "both" else runs.loc[half]).groupby("row")["map_all_queries"]
        lines += [
            {"half": half, "score": "map_all_queries", "row": row, "against": "base", "mean": mean}
            for row, mean in ranked.mean()[[*_OF_BOTH]].items()
        ]
    table = pd.DataFrame(lines)
    is_deciding = table["score"].isin(["right_same_action", "right_other_action"])
    planned = table[is_deciding & (table["half"] != "test") & (table["row"] != "base")]
    families = planned.groupby(["half", "score", planned["against"] == "base"], group_keys=False)
    for test in ("seeds", "videos"):
        table[f"holm_{test}"] = families[f"p_{test}"].apply(_holm, 3)
    return table.round(_DIGITS)


def main() -> None:
    """Keep the runs if asked to, and write and print the tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keep", action="store_true")
    if parser.parse_args().keep:
        keep(FOLDER)
    tables = {"gain": gain(FOLDER), "cues": _cues(FOLDER), "controls": _controls(FOLDER)}
    tables |= {"halves": _halves(FOLDER), "cues_of_both": _cues(FOLDER, FOLDER / _SWAPPED)}
    for name, table in tables.items():
        if len(table):
            with atomic_write(FOLDER / f"{name}.csv") as part:
                table.to_csv(part, index=False)
            print(f"{name}.csv\n{table.to_string(index=False)}\n")


if __name__ == "__main__":
    friendly(main)()
