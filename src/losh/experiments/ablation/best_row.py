"""Say which row of the ablation is the best of its rows, and how to mask a video with its model."""

import shlex
from typing import Any

import pandas as pd

from losh.core.runtime.plugin import has_tool
from losh.evaluate.main_scores import SCORED
from losh.experiments.ablation import pretrained
from losh.experiments.ablation.comparison import HEADINGS, row_names, summarise
from losh.experiments.ablation.results import GROUP
from losh.report.control import RULE, SWITCHES

_OPTIONS = {RULE: "long", "evaluate.threshold": 0.5, "evaluate.refine": None}
"""Keys that are options of `losh predict` by their last part, with its defaults."""


def best_rows(runs: pd.DataFrame, score: str, params: dict[str, dict[str, Any]]) -> list[str]:
    """Return a sentence for each dataset; of one with several splits, for its split test.

    Args:
        runs: of `results.newest`, with the column `experiment`.
        score: by which rows are compared.
        params: an experiment's commit -> its values of params.yaml, by dotted key.
    """
    parts = dict(iter(runs.dropna(subset=[score]).groupby("dataset", sort=False)))
    return [
        _sentence(str(name), part, score, params)
        for name, part in parts.items()
        if (test := f"{str(name).partition(' ')[0]} test") == name or test not in parts
    ]


def _sentence(
    dataset: str, runs: pd.DataFrame, score: str, params: dict[str, dict[str, Any]]
) -> str:
    if SCORED in runs and runs[SCORED].nunique() > 1:
        return (
            f"On {dataset}, no row can be called the best, since they were scored on different "
            "samples; repeat your `losh ablation queue`."
        )
    rows = summarise(runs, score)
    rows = rows.assign(name=row_names(rows, runs)).sort_values(
        "mean", ascending=False, kind="stable"
    )
    best, *others = (row for _, row in rows.iterrows())
    numbers = f"{HEADINGS.get(score, score)} {best['mean']:.3f}"
    if others:
        numbers += f"; the next, `{others[0]['name']}`, has {others[0]['mean']:.3f}"
    own = runs[(runs[GROUP] == best[GROUP]).all(axis=1)]
    use = _way_to_use(own, params) if has_tool() else ""
    place = f"the best of these {len(rows)} rows" if others else "the only row"
    return f"On {dataset}, `{best['name']}` is {place} ({numbers}){use}."


def _way_to_use(runs: pd.DataFrame, params: dict[str, dict[str, Any]]) -> str:
    """Take a row's first seed: the one with the best score would be a choice on the test set."""
    command = ["losh", "predict", "VIDEO", "SENTENCE", "--model"]
    if runs["row"].iloc[0] == pretrained.ROW:
        tuned = " and the row's zero_shot values" if "zero_shot" in runs["changes"].iloc[0] else ""
        return f": use it by `{shlex.join([*command, pretrained.MODEL])}`{tuned}"
    if (here := runs[runs["rev"].isin(params)]).empty:
        return ", but its model is not in this clone"
    run = here.loc[here["seed"].idxmin()]
    values, command = params[run["rev"]], [*command, run["experiment"]]
    command += predict_options(
        values if values[SWITCHES["short_stream"]] else values | {RULE: "long"}
    )
    return f": use it by `{shlex.join(command)}`"


def predict_options(values: dict[str, Any]) -> list[str]:
    """Return the options by which `losh predict` masks as these values, by dotted key, scored."""
    changed = [key for key, usual in _OPTIONS.items() if values.get(key, usual) != usual]
    return [word for key in changed for word in (f"--{key.partition('.')[2]}", str(values[key]))]
