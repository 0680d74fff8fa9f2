"""Compare the ablation's rows: their means, and their differences with both tests."""

import math
from collections.abc import Callable, Mapping

import numpy as np
import pandas as pd
from scipy import stats

from losh.evaluate import bootstrap
from losh.evaluate.report.likeness import caveat_among
from losh.experiments.ablation.results import GROUP, names_of, other_code
from losh.train.short_texts import FEW, SHORTENED, few_short_texts

Samples = Callable[[str, str], pd.DataFrame | None]
"""(commit, dataset) -> data/evaluate/DATASET/expressions.csv; None if it is not in the cache."""
SET_SCORES = {"mean_iou": "mean_iou", "right_object": "accuracy"}
"""The scores that are compared by set of sentences, with their headings."""


def summarise(runs: pd.DataFrame, score: str) -> pd.DataFrame:
    """Return a line per row: GROUP, `seeds`, `mean`, `sd` (n - 1), `low` and `high`.

    `low` and `high` bound the mean's 95 % interval by Student's t; for one seed, whose `sd` is NaN,
    the run's own interval over clips if it has one.
    """
    table = runs.dropna(subset=[score]).groupby(GROUP, sort=False)
    rows = table[score].agg(seeds="count", mean="mean", sd="std")
    half = stats.t.ppf(0.975, rows["seeds"] - 1) * rows["sd"] / rows["seeds"] ** 0.5
    rows = rows.assign(low=rows["mean"] - half, high=rows["mean"] + half)
    if f"{score}_interval.low" in runs:
        for end in ("low", "high"):
            rows[end] = rows[end].fillna(table[f"{score}_interval.{end}"].mean())
    return rows.reset_index()


def differences(
    runs: pd.DataFrame, score: str, against: Mapping[str, str], samples: Samples
) -> pd.DataFrame:
    """Return each row's gain over the row that `against` names, over shared seeds.

    A difference may be chance in two ways. Another seed may reverse it: the paired t-test over
    seeds gives its p value. Other clips may reverse it: the paired bootstrap over clips gives its
    95 % interval. Without samples each run's own interval gives one that is wider: it takes the
    clips of both for different ones. The t-test needs two seeds and is weak with three: the
    difference must then be 2.5 times its standard deviation.

    Columns: GROUP, `against`, `text` (the difference with both tests), `mine`, `theirs` (the scores
    by seed), `difference`, and its 95 % interval `low`, `high` over seeds and clips: the widths of
    both intervals, Student's t over seeds and the bootstrap over clips, added as squares.
    `caveat` says if the data or code of the runs differ; `text` then has it instead of the tests.
    `same_code` is False if their code does.
    """
    scored = runs.dropna(subset=[score])
    lines = []
    for key, ours in scored.groupby(GROUP, sort=False):
        group = dict(zip(GROUP, key, strict=True))
        other = against.get(group["row"], group["row"])
        theirs = _runs_of_row(scored, group, other)
        pairs = ours.merge(theirs, on="seed", suffixes=("", "_other"))
        if pairs.empty or other == group["row"]:
            continue
        gains = pairs[score] - pairs[f"{score}_other"]
        tested = len(gains) > 1 and np.ptp(gains) > 1e-12
        p_value = stats.ttest_1samp(gains, 0).pvalue if tested else math.nan
        tables = [
            [samples(rev, group["dataset"]) for rev in revs]
            for revs in zip(pairs["rev"], pairs["rev_other"], strict=True)
        ]
        both = [pair for pair in tables if all(table is not None for table in pair)]
        interval, covered = _unpaired_interval(pairs, score), " unpaired"
        if both:
            mine, others = (pd.concat(side, ignore_index=True) for side in zip(*both, strict=True))
            interval = bootstrap.paired_intervals(mine, others, [score]).get(score)
            covered = f" of {len(both)} of {len(gains)} seeds" if len(both) < len(gains) else ""
        text = gain_text(gains.mean(), p_value, interval, covered)
        compared = pd.concat([side[side["seed"].isin(pairs["seed"])] for side in (ours, theirs)])
        if caveat := _caveat(compared):  # the tests would credit the row with that
            text = f"{gains.mean():+.3f} ({caveat})"
        by_seed = stats.t.ppf(0.975, len(gains) - 1) * gains.sem() if len(gains) > 1 else math.nan
        low, high = interval or (math.nan, math.nan)
        half = math.hypot(by_seed, (high - low) / 2)
        mean = gains.mean()
        scores = [[round(x, 4) for x in pairs[key]] for key in (score, f"{score}_other")]
        bounds = mean - half, mean + half
        lines.append([*key, other, text, *scores, mean, *bounds, caveat, not other_code(compared)])
    numbers = ["mine", "theirs", "difference", "low", "high"]
    return pd.DataFrame(lines, columns=[*GROUP, "against", "text", *numbers, "caveat", "same_code"])


def gain_text(
    difference: float, p_value: float, interval: tuple[float, float] | None, covered: str = ""
) -> str:
    """Write a difference with its tests, in bold if both find it significant (ours).

    Args:
        p_value: over seeds; NaN: not tested.
        interval: over clips; None: unknown.
        covered: what the interval covers, if not all seeds.
    """
    tests = [f"{interval[0]:+.3f}, {interval[1]:+.3f}{covered}"] if interval else []
    tests += [] if math.isnan(p_value) else [f"p {p_value:.3f}"]
    beyond_clips = interval is None or interval[0] > 0 or interval[1] < 0
    bold = "**" if p_value < 0.05 and beyond_clips else ""
    return f"{bold}{difference:+.3f}{bold}" + (f" ({', '.join(tests)})" if tests else "")


def _unpaired_interval(pairs: pd.DataFrame, score: str) -> tuple[float, float] | None:
    """Return the difference's interval over clips, from the runs' own intervals."""
    low, high = f"{score}_interval.low", f"{score}_interval.high"
    if low not in pairs:
        return None
    widths = [(pairs[high + run] - pairs[low + run]).mean() for run in ("", "_other")]
    gain, half = (pairs[score] - pairs[f"{score}_other"]).mean(), math.hypot(*widths) / 2
    return None if math.isnan(half) else (gain - half, gain + half)


def _runs_of_row(runs: pd.DataFrame, group: dict[str, str], row: str) -> pd.DataFrame:
    """Return another row's runs with the same changes, and with the same weights if several."""
    same = runs[runs["row"] == row]
    for key in ("base", "changes", "dataset"):
        same = same[same[key] == group[key]]
    exact = same[same["weights"] == group["weights"]]
    return exact if len(exact) or same["weights"].nunique() != 1 else same


def _caveat(runs: pd.DataFrame) -> str:
    return " and ".join(filter(None, [caveat_among(names_of(runs)), other_code(runs)]))


def sets_of(runs: pd.DataFrame) -> dict[str, str]:
    """Return all sentences and each set of them: its name -> the beginning of its scores' keys."""
    scored = runs.dropna(axis="columns", how="all").columns
    names = sorted({key.split(".")[1] for key in scored if key.startswith("sets.")})
    return {"(all sentences)": ""} | {name: f"sets.{name}." for name in names}


def caveats(runs: pd.DataFrame) -> list[str]:
    """Return a sentence for each dataset whose runs differ in data or code, or lack short texts."""
    notes = [
        f"Not like with like: among the runs of {dataset}, {caveat}."
        for dataset, part in runs.groupby("dataset", sort=False)
        if (caveat := _caveat(part))
    ]
    if SHORTENED in runs and len(few := runs[runs[SHORTENED] < FEW]):
        rows = ", ".join(few["row"].unique())
        notes.append(f"No test of short texts ({rows}): {few_short_texts(few[SHORTENED].max())}.")
    return notes
