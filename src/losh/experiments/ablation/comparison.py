"""Compare the ablation's rows: their means, and their differences with both tests."""

import math
import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import pandas as pd
import scipy  # which loads a subpackage only when it is used

from losh.experiments.ablation import pretrained
from losh.experiments.ablation.results import GROUP, names_of, other_code
from losh.experiments.ablation.rows import ORDER
from losh.experiments.table.escaping import markdown_text
from losh.experiments.table.standings import FEW_CLIPS, Gain, paired_gain
from losh.report.comparability import caveat_among
from losh.train.short_texts import FEW, SHORTENED, few_short_texts

Samples = Callable[[str, str], pd.DataFrame | None]
"""(commit, dataset) -> data/evaluate/DATASET/expressions.csv; None if it is not in the cache."""
ACCURACY, ALL_SENTENCES = "right_object", "(all sentences)"
AGAINST_BASE = dict.fromkeys(ORDER[:-1], "base")
_OF_A_DIFFERENCE = [
    *("gain", "text", "mine", "theirs", "difference", "low", "high", "clips_low", "clips_high"),
    *("significant", "caveat", "same_code"),
]
_NAMES = {"all": "all (LoSh)", pretrained.ROW: f"{pretrained.ROW} ({pretrained.MODEL})"}


def summarise(runs: pd.DataFrame, score: str) -> pd.DataFrame:
    """Return a line per row: GROUP, `seeds`, `mean`, `sd` (n - 1), `low` and `high`.

    `low` and `high` bound the mean's 95 % interval by Student's t; for one seed, whose `sd` is NaN,
    the run's own interval over clips if it has one.
    """
    table = runs.dropna(subset=[score]).groupby(GROUP, sort=False)
    rows = table[score].agg(seeds="count", mean="mean", sd="std")
    half = scipy.stats.t.ppf(0.975, rows["seeds"] - 1) * rows["sd"] / rows["seeds"] ** 0.5
    rows = rows.assign(low=rows["mean"] - half, high=rows["mean"] + half)
    if f"{score}_interval.low" in runs:
        for end in ("low", "high"):
            rows[end] = rows[end].fillna(table[f"{score}_interval.{end}"].mean())
    return rows.reset_index()


def differences(
    runs: pd.DataFrame, score: str, against: Mapping[str, str], samples: Samples
) -> pd.DataFrame:
    """Return each row's `difference` from the row that `against` names; and GROUP and `against`."""
    scored, lines = runs.dropna(subset=[score]), []
    for key, ours in scored.groupby(GROUP, sort=False):
        group = dict(zip(GROUP, key, strict=True))
        if (other := against.get(group["row"], group["row"])) != group["row"]:
            found = difference(ours, _runs_of_row(scored, group, other), score, samples)
            lines += [group | {"against": other} | found] if found else []
    return pd.DataFrame(lines, columns=[*GROUP, "against", *_OF_A_DIFFERENCE])


def difference(
    ours: pd.DataFrame, theirs: pd.DataFrame, score: str, samples: Samples
) -> dict[str, Any]:
    """Return the gain of one row's runs over another's, over shared seeds; nothing without any.

    The tests are those of `paired_gain`. Without samples each run's own interval gives one that is
    wider: it takes the clips of both for different ones.

    The row `pretrained` has one run, which is paired with each seed of the other row.

    Keys: `gain`; `mine`, `theirs` (the scores by seed), `difference`; `clips_low` and `clips_high`,
    `significant`; `text`, which is all that in Markdown; and the 95 % interval `low`, `high` over
    seeds and clips: the widths of both intervals, Student's t over seeds and the bootstrap over
    clips, added as squares. `caveat` says if the data or code of the runs differ; there are then no
    tests. `same_code` is False if their code does.
    """
    if ours["row"].eq(pretrained.ROW).any():
        ours = ours.drop(columns="seed").merge(theirs[["seed"]], "cross")
    elif theirs["row"].eq(pretrained.ROW).any():
        theirs = theirs.drop(columns="seed").merge(ours[["seed"]], "cross")
    if (pairs := ours.merge(theirs, on="seed", suffixes=("", "_other"))).empty:
        return {}
    gains = pairs[score] - pairs[f"{score}_other"]
    tables = [
        [samples(rev, ours["dataset"].iloc[0]) for rev in revs]
        for revs in zip(pairs["rev"], pairs["rev_other"], strict=True)
    ]
    gain = paired_gain([*gains], tables, score)
    is_paired = any(x is not None and y is not None for x, y in tables)
    if not is_paired and (interval := _unpaired_interval(pairs, score)):
        gain = replace(gain, interval=interval, remark="unpaired")
    compared = pd.concat([side[side["seed"].isin(pairs["seed"])] for side in (ours, theirs)])
    by_seed = scipy.stats.t.ppf(0.975, len(gains) - 1) * gains.sem() if len(gains) > 1 else math.nan
    low, high = gain.interval or (math.nan, math.nan)
    half, mean = math.hypot(by_seed, (high - low) / 2), gains.mean()
    text = f"{mean:+.3f} ({FEW_CLIPS} for a test)" if gain.remark == FEW_CLIPS else gain_text(gain)
    if caveat := caveat_of(compared):  # the tests would credit the row with that
        text, gain = f"{mean:+.3f} ({markdown_text(caveat)})", Gain(mean, remark="not tested")
    scores = [[round(x, 4) for x in pairs[key]] for key in (score, f"{score}_other")]
    numbers = mean, mean - half, mean + half, *(gain.interval or (math.nan, math.nan))
    values = gain, text, *scores, *numbers, gain.is_significant, caveat, not other_code(compared)
    return dict(zip(_OF_A_DIFFERENCE, values, strict=True))


def gain_text(gain: Gain) -> str:
    """Write a difference with its tests, in bold if both find it significant (ours)."""
    ends = ", ".join(f"{end:+.3f}" for end in gain.interval or ())
    tests = [f"{ends} {gain.remark}".strip()] if ends else []
    tests += [] if math.isnan(gain.p) else [f"p {gain.p:.3f}"]
    bold = "**" if gain.is_significant else ""
    return f"{bold}{gain.difference:+.3f}{bold}" + (f" ({', '.join(tests)})" if tests else "")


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
    same = runs[(runs["row"] == row) & (runs["dataset"] == group["dataset"])]
    alike = same[same["changes"] == group["changes"]]
    if group["row"] == pretrained.ROW:  # it belongs to every table, so one must stand out
        same = alike if len(alike) else same
        return same if same.groupby(GROUP).ngroups == 1 else same[:0]
    same = alike[alike["base"] == group["base"]]
    exact = same[same["weights"] == group["weights"]]
    return exact if len(exact) or same["weights"].nunique() != 1 else same


def caveat_of(runs: pd.DataFrame) -> str:
    """Say how the runs differ in data or code; "" if they do not."""
    return " and ".join(filter(None, [caveat_among(names_of(runs)), other_code(runs)]))


def sets_of(runs: pd.DataFrame) -> dict[str, str]:
    """Return all sentences and each set of them: its name -> the beginning of its scores' keys."""
    scored = runs.dropna(axis="columns", how="all").columns
    names = sorted({key.split(".")[1] for key in scored if key.startswith("sets.")})
    return {ALL_SENTENCES: ""} | {name: f"sets.{name}." for name in names}


def set_scores(runs: pd.DataFrame, score: str) -> list[str]:
    """Return the scores that are compared by set: the main one, or else mean IoU, and accuracy."""
    prefixes = [*sets_of(runs).values()][1:]
    lacks_it = prefixes and not any(prefix + score in runs for prefix in prefixes)
    return ["mean_iou" if lacks_it else score, ACCURACY]


def by_set(runs: pd.DataFrame, score: str, samples: Samples) -> dict[str, pd.DataFrame]:
    """Return for each of `sets_of` with this score the rows' `summarise`, and their `differences`.

    Those are from the base, and NaN where a row has none. Neither's `low` and `high` is kept.
    """
    found = {}
    for name, prefix in sets_of(runs).items():
        if (key := prefix + score) in runs and runs[key].notna().any():
            parts = summarise(runs, key), differences(runs, key, AGAINST_BASE, samples)
            rows, gains = (part.drop(columns=["low", "high"]) for part in parts)
            found[name] = rows.merge(gains, "left", GROUP)
    return found


def row_names(lines: pd.DataFrame, runs: pd.DataFrame) -> list[str]:
    """Name lines by their row, and by what else tells apart the rows of `runs`."""
    untrained = runs["row"] == pretrained.ROW
    names = []
    for _, line in lines.iterrows():
        others = runs[untrained == (line["row"] == pretrained.ROW)]
        words = line[GROUP].to_dict() | {"row": _NAMES.get(line["row"], line["row"])}
        name = " ".join(x for key, x in words.items() if key == "row" or others[key].nunique() > 1)
        names.append(re.sub(r"(\w+\.)+(?=\w+=)", "", " ".join(name.split())))  # a key's last part
    return names


def caveats(runs: pd.DataFrame) -> list[str]:
    """Return a sentence for each dataset whose runs differ in data or code, or lack short texts."""
    notes = [
        f"Not like with like: among the runs of {dataset}, {caveat}."
        for dataset, part in runs.groupby("dataset", sort=False)
        if (caveat := caveat_of(part))
    ]
    if SHORTENED in runs and len(few := runs[runs[SHORTENED] < FEW]):
        rows = ", ".join(few["row"].unique())
        notes.append(f"No test of short texts ({rows}): {few_short_texts(few[SHORTENED].max())}.")
    return notes
