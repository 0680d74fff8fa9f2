"""The ablation's runs as one table: from DVC's experiments here, and from metrics/ablation.csv.

Experiments belong to one clone, the CSV is committed. Runs of another machine therefore stay in it.
"""

import json
import re
from functools import cache
from pathlib import Path
from typing import Any

import pandas as pd
from ruamel.yaml import YAMLError

from losh.core.configuration import parse_yaml
from losh.core.dotted import flat
from losh.core.params.unread import some_of
from losh.core.runtime.git import text_at
from losh.errors import UserError
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.evaluate.report.control import MAIN_SCORES as MAIN_SCORES
from losh.evaluate.report.control import SET_BY_ROWS, params_digest
from losh.evaluate.report.likeness import SCORED, TRAINED, RunData
from losh.evaluate.report.provenance import changed_code
from losh.evaluate.report.scores import as_text
from losh.experiments.ablation.rows import _AMOUNTS, BASE, ROWS, RULE, SEED, row_of, rows_among
from losh.experiments.identity import Origin, shared_parameters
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
"""Columns of the CSV after the scores, as far as runs have them: `RunData.names`."""
IDENTITY = ["parameters", "amounts", "code", "edited", "settings"]
"""The last columns, which say what ran without any commit at hand: `shared_parameters`; the weights
and the probability of the parts that are on; `Origin.files` as JSON; the source files that differ
from those of `start`; and its `params_digest_at`. They are "" where that is unknown."""


def runs_of(experiments: list[Experiment]) -> pd.DataFrame:
    """Return a line per ablation experiment and dataset, failed and waiting ones included.

    Columns: COLUMNS, `rev` (the experiment's own commit), IDENTITY, and SCORES and DATA, NaN where
    a run has none. `dataset` is "" before a run has scores.
    """
    starts = {run.name: run.params for run in experiments if run.name == run.baseline}
    runs = [(run, row_of(run.name, run.params)) for run in rows_among(experiments)]
    tables = [shared_parameters(run.params | {RULE: None}) for run, _ in runs]
    usual_rules: dict[str, str] = {}
    for (run, row), table in zip(runs, tables, strict=True):
        if not row.startswith("all:"):
            usual_rules.setdefault(table, run.params[RULE])
    lines = []
    for (run, row), table in zip(runs, tables, strict=True):
        params, start = run.params, starts.get(run.baseline, {})
        if row.startswith("all:"):  # it belongs to the rows of the usual rule
            params = params | {RULE: usual_rules.get(table, start.get(RULE))}
        line = {
            "base": params[BASE],
            "row": row,
            "seed": params[SEED],
            "changes": _changes(params, start),
            "weights": _weights(params, start),
            "start": run.start[:7],
            "state": run.state,
            "rev": run.rev,
            **_identity(params, run.origin, run.code),
            "settings": params_digest_at(run.start[:7], params[BASE]),
        }
        for dataset, scores in run.scores.items() or [("", {})]:
            name, _, split = dataset.partition(" ")
            names = run.data.get(name, RunData()).names(split)
            lines.append(line | {"dataset": dataset} | scores | names)
    return pd.DataFrame(lines, columns=[*COLUMNS, "rev", *SCORES, *DATA, *IDENTITY])


def _identity(params: dict[str, Any], origin: Origin, edited: list[str]) -> dict[str, str]:
    amounts = (f"{key}={float(params[key])}" for key, _ in _AMOUNTS.values() if params.get(key))
    return {
        "parameters": shared_parameters(params),
        "amounts": " ".join(amounts),
        "code": json.dumps(origin.files, sort_keys=True) if origin.files else "",
        "edited": " ".join(edited),
    }


def read_table(path: Path) -> pd.DataFrame:
    """Read the successful runs of metrics/ablation.csv; an empty table where there is no file.

    Lines of releases before 0.15.0 get their IDENTITY from their `start`, if that is at hand.
    Further columns stay, as text.

    Raises:
        UserError: the file is not such a table.
    """
    if not path.exists():
        return runs_of([])
    try:
        read = pd.read_csv(path, dtype=str, keep_default_na=False)
        scores = read.reindex(columns=SCORES).apply(pd.to_numeric)
        others = read.drop(columns=[*COLUMNS, *SCORES, *IDENTITY, "rev"], errors="ignore")
        others = others.reindex(columns=[*dict.fromkeys([*DATA, *others])])
        table = read[COLUMNS].assign(seed=read["seed"].astype(int), rev="")
        identity = read.reindex(columns=IDENTITY, fill_value="")
        table = table.join([scores, others.mask(others == ""), identity])
        table = table[table["state"] == "success"].reset_index(drop=True)
        for index, line in table[table["parameters"] == ""].iterrows():
            for column, value in _identity_by_start(line).items():
                table.loc[index, column] = value
        for code in filter(None, table["code"]):  # a damaged cell fails here, and not in a table
            dict(json.loads(code))
        _common_weights(table)
    except (KeyError, TypeError, ValueError, YAMLError):
        raise UserError(
            f"{path} is not a table of `losh ablation show`", "Restore it from Git, or remove it"
        ) from None
    return table


def _identity_by_start(line: pd.Series) -> dict[str, str]:
    if not (start := _params_at(line["start"])):
        return {}
    parts = ROWS.get(line["row"], [()])[0]
    params = start | {BASE: line["base"]} | _values(line["changes"])
    for part, (key, usual) in _AMOUNTS.items():
        params[key] = (start.get(key) or usual) if part in parts else 0
    identity = _identity(params | _values(line["weights"]), Origin.of_commit(line["start"]), [])
    return identity | {"settings": params_digest_at(line["start"], line["base"])}


def _params_at(commit: str) -> dict[str, Any]:
    is_commit = re.fullmatch(r"[0-9a-f]+|HEAD", commit)  # a cell is no option of git
    return flat((is_commit and parse_yaml(text_at(commit, "params.yaml") or "")) or {})


def _values(changes: str) -> dict[str, Any]:
    """Read what `_changes` and `_weights` write."""
    _, *parts = re.split(r"(?:^| )(\w+\.[\w.-]+|trial)=", changes)
    return {key: parse_yaml(text) for key, text in zip(parts[::2], parts[1::2], strict=True)}


def names_of(runs: pd.DataFrame) -> list[dict[str, str]]:
    """Return the `RunData.names` of each run."""
    return [row.dropna().to_dict() for _, row in runs.reindex(columns=DATA).iterrows()]


def other_code(runs: pd.DataFrame) -> str:
    """Say in which source files or named files some runs differ; "" if in none."""
    if "code" not in runs:
        return ""
    runs = runs[runs["code"] != ""].drop_duplicates("code")
    files = pd.DataFrame([json.loads(code) for code in runs["code"]])
    names = {str(name) for name in files if files[name].nunique() > 1}
    if folders := names & {"src", "stages"}:
        first, *others = runs["rev"].where(runs["rev"] != "", runs["start"])
        found = {name for commit in others for name in changed_code(first, commit)}
        elsewhere = runs.loc[runs["rev"] == "", "edited"]
        names = names - folders | (found.union(*map(str.split, elsewhere)) or folders)
    return f"other code or files: {some_of(sorted(names))}" if names else ""


def newest(runs: pd.DataFrame) -> pd.DataFrame:
    """Keep the first run of each row, seed, change and dataset; `runs` has the newest first.

    Runs with equal parameters get equal `changes` and `weights`, wherever they were started. Of
    tables with equal `changes`, that of the current commit's parameters stays, or else the newest.
    """
    runs = runs.assign(**{column: "" for column in IDENTITY if column not in runs})
    unknown = "of " + runs["start"] + " " + runs["changes"]
    runs = runs.assign(parameters=runs["parameters"].where(runs["parameters"] != "", unknown))
    head, is_current = _params_at("HEAD"), pd.Series(False, runs.index)
    for (base, parameters), table in runs.groupby(["base", "parameters"]):
        labels = table["changes"].iloc[0], table["settings"].iloc[0] or table["start"].iloc[0]
        if head and parameters == shared_parameters(head | {BASE: base}):
            labels = "", params_digest(text_at("HEAD", "params.yaml") or "", str(base))
            is_current[table.index] = True
        runs.loc[table.index, ["changes", "settings"]] = labels
        runs.loc[table.index, "weights"] = _common_weights(table)
    runs = pd.concat([runs[is_current], runs[~is_current]])
    first = runs.groupby(["base", "changes", "dataset"])["parameters"].transform("first")
    return runs[runs["parameters"] == first].drop_duplicates([*GROUP, "seed"])


def _common_weights(table: pd.DataFrame) -> list[str]:
    """Name the amounts that differ from those which the newest runs took for the usual ones."""
    amounts, named = ([*map(_values, table[column])] for column in ("amounts", "weights"))
    usual: dict[str, float] = {}
    for own, others in zip(amounts, named, strict=True):
        usual = {key: value for key, value in own.items() if key not in others} | usual
    return [
        " ".join(f"{key}={as_text(x)}" for key, x in (own or others).items() if usual.get(key) != x)
        for own, others in zip(amounts, named, strict=True)
    ]


@cache
def params_digest_at(commit: str, base: str) -> str:
    """Digest a commit's params.yaml without what the rows set; the commit itself if it is absent.

    Sections of other base pipelines than `base` do not count.
    """
    text = cached_output(Path("params.yaml"), commit)
    return commit if text is None else params_digest(text, base)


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
