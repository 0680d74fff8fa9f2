"""The ablation's runs as one table: from DVC's experiments here, and from metrics/ablation.csv.

Experiments belong to one clone, the CSV is committed. Runs of another machine therefore stay in it.
"""

from functools import cache
from pathlib import Path
from typing import Any

import pandas as pd

from losh.errors import UserError
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.evaluate.report.control import MAIN_SCORES as MAIN_SCORES
from losh.evaluate.report.control import SET_BY_ROWS, params_digest
from losh.evaluate.report.likeness import SCORED, TRAINED, RunData
from losh.evaluate.report.scores import as_text
from losh.experiments.ablation.rows import (
    _AMOUNTS,
    BASE,
    PREFIX,
    ROWS,
    RULE,
    SEED,
    name_of,
)
from losh.experiments.runs import Experiment, cached_output

GROUP = ["base", "row", "changes", "weights", "dataset"]
"""Columns that identify a run except its seed."""
COLUMNS = ["base", "row", "seed", "changes", "weights", "dataset", "start", "state"]
"""Columns of the CSV before the scores. `changes` are the user's -S values, `weights` those of the
losses that are on, `start` is the commit that the run was started from."""
SCORES = [
    "mean_iou",
    *(f"kinds.{kind}.mean_iou" for kind in ("plain", "misleading", "ambiguous", "motion")),
    *(f"sets.{kind}.right_object" for kind in ("same_action", "other_action")),
    "stability",
    *("overall_iou", "precision_at_50", "map_all_queries", "map_best_query", "j", "f", "j_and_f"),
    "per_expression.mean.j_and_f",
    "davis_unsupervised.mean.j_and_f",
    *MASK_METRICS,
    *(f"{key}_interval.{end}" for key in ("mean_iou", "j_and_f") for end in ("low", "high")),
]
"""Columns of the CSV after those, as far as a run has them."""
DATA = [SCORED, TRAINED]
"""The last columns of the CSV, as far as runs have them: `RunData.names`."""


def runs_of(experiments: list[Experiment]) -> pd.DataFrame:
    """Return a line per ablation experiment and dataset, failed and waiting ones included.

    Columns: COLUMNS, `rev` (the experiment's own commit), SCORES and DATA, NaN where a run has
    none. `dataset` is "" before a run has scores.
    """
    starts = {run.name: run.params for run in experiments if run.name == run.baseline}
    runs = [(run, _row_of(run)) for run in experiments if run.name.startswith(f"{PREFIX}-")]
    usual_rules = [run.params[RULE] for run, row in runs if not row.startswith("all:")]
    lines = []
    for run, row in runs:
        params, start = run.params, starts.get(run.baseline, {})
        if row.startswith("all:"):  # it belongs to the rows of the usual rule
            params = params | {RULE: usual_rules[0] if usual_rules else start.get(RULE)}
        line = {
            "base": params[BASE],
            "row": row,
            "seed": params[SEED],
            "changes": _changes(params, start),
            "weights": _weights(params, start),
            "start": run.start[:7],
            "state": run.state,
            "rev": run.rev,
        }
        for dataset, scores in run.scores.items() or [("", {})]:
            name, _, split = dataset.partition(" ")
            names = run.data.get(name, RunData()).names(split)
            lines.append(line | {"dataset": dataset} | scores | names)
    return pd.DataFrame(lines, columns=[*COLUMNS, "rev", *SCORES, *DATA])


def read_table(path: Path) -> pd.DataFrame:
    """Read the successful runs of metrics/ablation.csv; an empty table where there is no file.

    Raises:
        UserError: the file is not such a table.
    """
    if not path.exists():
        return runs_of([])
    try:
        table = pd.read_csv(path, dtype=str, keep_default_na=False)
        scores = table.reindex(columns=SCORES).apply(pd.to_numeric)
        data = table.reindex(columns=DATA)
        table = table[COLUMNS].assign(seed=table["seed"].astype(int), rev="")
        table = table.join([scores, data.mask(data == "")])
    except (KeyError, ValueError):
        raise UserError(
            f"{path} is not a table of `losh ablation show`", "Restore it from Git, or remove it"
        ) from None
    return table[table["state"] == "success"].reset_index(drop=True)


def names_of(runs: pd.DataFrame) -> list[dict[str, str]]:
    """Return the `RunData.names` of each run."""
    return [row.dropna().to_dict() for _, row in runs.reindex(columns=DATA).iterrows()]


def newest(runs: pd.DataFrame) -> pd.DataFrame:
    """Keep the first run of each row, seed, change and dataset; `runs` has the newest first.

    Runs from a commit with other parameters than the newest of their table are left out.
    """
    starts = zip(runs["start"], runs["base"], strict=True)
    settings = pd.Series([params_digest_at(*start) for start in starts], runs.index, dtype=object)
    table = [runs["base"], runs["changes"], runs["dataset"]]
    alike = settings == settings.groupby(table).transform("first")
    return runs[alike].drop_duplicates([*GROUP, "seed"])


@cache
def params_digest_at(commit: str, base: str) -> str:
    """Digest a commit's params.yaml without what the rows set; the commit itself if it is absent.

    Sections of other base pipelines than `base` do not count.
    """
    text = cached_output(Path("params.yaml"), commit)
    return commit if text is None else params_digest(text, base)


def _row_of(run: Experiment) -> str:
    names = {name_of(run.params[BASE], row, run.params[SEED]): row for row in ROWS}
    without_digest = run.name.rpartition("-")[0]  # of its changes, where it has any
    return names.get(run.name) or names.get(without_digest, "other")


def _changes(params: dict[str, Any], start: dict[str, Any]) -> str:
    """Return what the user changed except weights, as `-S` takes it; 2.0 is 2."""
    return " ".join(
        f"{key}={as_text(int(value) if isinstance(value, float) and value % 1 == 0 else value)}"
        for key, value in params.items()
        if (key == RULE or key not in SET_BY_ROWS) and start.get(key, ...) != value
    )


def _weights(params: dict[str, Any], start: dict[str, Any]) -> str:
    """Return the weights of losses that are neither 0 nor the usual ones."""
    return " ".join(
        f"{key}={as_text(params[key])}"
        for key, usual in _AMOUNTS.values()
        if params.get(key) and params[key] != (start.get(key) or usual)
    )
