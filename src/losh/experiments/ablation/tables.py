"""The details of the ablation in Markdown: by set, part and kind of expression, and every run."""

import re

import pandas as pd

from losh.experiments.ablation.comparison import (
    ACCURACY,
    AGAINST_BASE,
    Samples,
    caveats,
    differences,
    set_scores,
    sets_of,
)
from losh.experiments.ablation.results import COLUMNS, DATA, GROUP, SCORES
from losh.experiments.ablation.rows import ROWS
from losh.experiments.table import formats

BESIDE = ("kinds.", "stability")
"""Scores that get a table of their own."""
_MEANINGS = {
    "pretrained": "is losh_sam2, without training",
    "base": "has no part of LoSh",
    "augmentation": "is the base, trained on short texts too",
    "short": "is the base with the short stream",
    "all": "is LoSh",
}
_TESTS = (
    "Behind a difference stand its 95 % interval over clips and, from two seeds on, its p over "
    "seeds. Bold is significant: p is below 0.05, and the interval, if any, excludes 0."
)
_ACCURACY = "Right object is how often the mask fits the described object best of all in view."


def markdown(runs: pd.DataFrame, score: str, samples: Samples) -> str:
    """Write the tables: sets, parts, kinds of expressions, and every run.

    Args:
        runs: of `results.newest`, without empty scores.
        score: by which rows are compared; empty: no run has one.
        samples: gives the samples of a run for the intervals over clips.
    """
    tables, legend = [], []
    if score:
        kinds = [key for key in SCORES if key.startswith(BESIDE) and key in runs]
        by_kind = runs.dropna(subset=[score]).groupby(GROUP, sort=False)[kinds].mean().reset_index()
        for kind in kinds:
            by_kind = by_kind.merge(_minus_base(runs, kind, kind, samples), "left", GROUP)
        others = {row: other for row, (_, other) in ROWS.items() if other != "base"}
        parts = differences(runs, score, others, samples)[[*GROUP, "against", "text"]]
        tables = [
            _by_set(runs, score, samples),
            parts.rename(columns={"text": f"{score}, minus it"}),
            by_kind.dropna(thresh=len(GROUP) + 1),
        ]
        legend = [f"`{row}` {what}." for row, what in _MEANINGS.items() if row in {*runs["row"]}]
        legend += [_TESTS, _ACCURACY] if ACCURACY in tables[0] else [_TESTS]
    scores = [key for key in SCORES if key in runs and not re.search(r"_interval|^sets\.", key)]
    data = [key for key in DATA if caveats(runs) and key in runs and runs[key].nunique() > 1]
    every = runs.filter([*COLUMNS[:6], *scores, *data, "start", "state", "experiment"])
    every = every.replace({"state": {"success": ""}})
    shown = [" ".join(legend), *(_github(table) for table in tables if len(table))]
    return "\n\n".join([*filter(None, shown), "Every run:", _github(every)])


def _minus_base(runs: pd.DataFrame, key: str, heading: str, samples: Samples) -> pd.DataFrame:
    gains = differences(runs, key, AGAINST_BASE, samples)
    return gains[[*GROUP, "text"]].rename(columns={"text": f"{heading}, minus base"})


def _by_set(runs: pd.DataFrame, score: str, samples: Samples) -> pd.DataFrame:
    """Return a line per set of sentences and row; without sets, one with each row's accuracy."""
    sets, parts = sets_of(runs), []
    names = set_scores(runs, score) if len(sets) > 1 else [ACCURACY]
    for name, prefix in sets.items():
        keys = {prefix + one: one for one in names if prefix + one in runs}
        means = runs.groupby(GROUP, sort=False)[[*keys]].mean().dropna(how="all").reset_index()
        part = means[GROUP].assign(set=name if len(sets) > 1 else "")
        for key, heading in keys.items():
            part[heading] = means[key]
            part = part.merge(_minus_base(runs, key, heading, samples), "left", GROUP)
        parts.append(part)
    return pd.concat(parts, ignore_index=True)


def _github(table: pd.DataFrame) -> str:
    """Write a Markdown table without its empty columns; `weights` join the other changes."""
    table = table.copy()
    for name in table.select_dtypes("float"):
        table[name] = table[name].map("{:.3f}".format, na_action="ignore")
    table = table.astype(object).fillna("").astype(str)
    table["changes"] = (table["changes"] + " " + table.pop("weights")).str.strip()
    names = (name.replace("kinds.", "").replace(".mean_iou", "") for name in table)
    columns = formats.filled([*zip(names, table.T.to_numpy().tolist(), strict=True)])
    return formats.markdown(columns, [name for name, _ in columns if ", minus " in name])
