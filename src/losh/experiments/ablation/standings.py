"""The ablation's rows as standings, of each dataset and of each set of sentences."""

import math
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pandas as pd

from losh.core.runtime.plugin import has_tool
from losh.evaluate.main_scores import main_keys
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.ablation import pretrained
from losh.experiments.ablation.comparison import (
    ACCURACY,
    AGAINST_BASE,
    Samples,
    caveat_of,
    caveats,
    difference,
    differences,
    row_names,
    set_scores,
    sets_of,
)
from losh.experiments.ablation.results import GROUP
from losh.experiments.model_use import how_to_use
from losh.experiments.table.comparison import deciding_first
from losh.experiments.table.layout import J_AND_F
from losh.experiments.table.standings import Gain, Standings
from losh.report.control import RULE, SWITCHES

_ROW = GROUP[:-1]
"""What tells the rows of one dataset apart."""


def standings(
    runs: pd.DataFrame, score: str, samples: Samples, params: dict[str, dict[str, Any]]
) -> list[Standings]:
    """Return those of each dataset and split.

    Args:
        runs: of `results.newest`, with the columns `experiment` and `weight_counts`.
        score: by which rows are compared.
        params: an experiment's commit -> its values of params.yaml, by dotted key.
    """
    found = []
    for part, about in _parts(runs, score):
        keys = dict.fromkeys([score, *main_keys([part]), *J_AND_F, ACCURACY])
        one = _compared(about, part, "", [key for key in keys if key in part], samples)
        rows = {str(label): own for label, own in part.groupby("label", sort=False)}
        best = rows.pop(one.best)
        for label, other in rows.items():
            one.leads[label] = difference(best, other, score, samples).get("gain", Gain(math.nan))
        if one.obstacle:
            one.advice = "To run them alike, repeat your `losh ablation queue`."
        elif has_tool():
            one.advice = _way_to_use(one.best, best, params)
        found.append(one)
    return found


def standings_by_set(runs: pd.DataFrame, score: str, samples: Samples) -> list[Standings]:
    """Return those of each set of sentences in the deciding splits, without verdicts."""
    found = []
    for part, about in _parts(runs, score):
        for name, prefix in [*sets_of(part).items()][1:] if about.decides else ():
            if keys := [key for key in set_scores(part, score) if prefix + key in part]:
                of_set = replace(about, split=", ".join(filter(None, (about.split, name))))
                found.append(_compared(of_set, part, prefix, keys, samples))
    return found


def _parts(runs: pd.DataFrame, score: str) -> Iterator[tuple[pd.DataFrame, Standings]]:
    """Yield each split's runs, with the column `label`, and its standings without scores."""
    runs = runs.dropna(subset=[score])
    rows, uses = runs.assign(dataset="").drop_duplicates(_ROW), Counter[str]()
    labels = []
    for name in row_names(rows, rows):  # two keys may end alike
        uses[name] += 1
        labels.append(name + f" ({uses[name]})" * (uses[name] > 1))
    runs = runs.merge(rows[_ROW].assign(label=labels), on=_ROW)
    names = runs["dataset"].str.partition(" ")
    for dataset, own in runs.groupby(names[0], sort=False):
        splits = names.loc[own.index, 2]
        for split, decides in deciding_first([*splits.unique()]).items():
            part = own[splits == split].dropna(axis="columns", how="all")
            about = Standings(dataset=str(dataset), split=split, scores=part, decides=decides)
            obstacle = "the runs are not like with like" * bool(caveat_of(part))
            yield part, replace(about, against="the base", obstacle=obstacle, notes=caveats(part))


def _compared(
    about: Standings, runs: pd.DataFrame, prefix: str, keys: list[str], samples: Samples
) -> Standings:
    """Fill in the rows' means of these scores, and their differences from the base."""
    rows = runs.groupby("label", sort=False)
    means = rows[[prefix + key for key in keys]].mean().set_axis(keys, axis="columns")
    deviations = rows[prefix + keys[0]].std().to_dict()
    one = replace(about, scores=means, deviations=deviations, gains={}, leads={})
    one.seeds = rows[prefix + keys[0]].count().to_dict()
    one.weights = (
        rows["weight_counts"].first().dropna().to_dict() if "weight_counts" in runs else {}
    )
    for key in (key for key in keys if key in (keys[0], ACCURACY, *MASK_METRICS)):
        lines = differences(runs, prefix + key, AGAINST_BASE, samples)
        labelled = lines.merge(runs[[*GROUP, "label"]].drop_duplicates(), on=GROUP)
        one.gains[key] = dict(zip(labelled["label"], labelled["gain"], strict=True))
    return one


def _way_to_use(label: str, runs: pd.DataFrame, params: dict[str, dict[str, Any]]) -> str:
    """Take a row's first seed: the one with the best score would be a choice on the test set."""
    if runs["row"].iloc[0] == pretrained.ROW:
        tuned = " with the row's zero_shot values" * ("zero_shot" in runs["changes"].iloc[0])
        return how_to_use(label + tuned, pretrained.MODEL, {})
    if (here := runs[runs["rev"].isin(params)]).empty:
        return f"{label} cannot be used here: its model is not in this clone."
    run = here.loc[here["seed"].idxmin()]
    values = params[run["rev"]]
    values = values if values[SWITCHES["short_stream"]] else values | {RULE: "long"}
    return how_to_use(label, run["experiment"], values)
