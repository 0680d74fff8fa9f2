"""The ablation's runs as one table: from DVC's experiments here, and from metrics/ablation.csv.

Experiments belong to one clone, the CSV is committed. Runs of another machine therefore stay in it.
"""

import json
import re
from collections.abc import Iterable
from functools import cache, partial
from pathlib import Path
from typing import Any

import pandas as pd
from ruamel.yaml import YAMLError

from losh.core.configuration import parse_yaml
from losh.core.dotted import flat
from losh.core.runtime.files import exists
from losh.core.runtime.git import text_at
from losh.errors import UserError, some_of
from losh.evaluate.main_scores import SCORED
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.ablation import pretrained
from losh.experiments.ablation.rows import (
    _AMOUNTS,
    BASE,
    ROWS,
    RULE,
    SEED,
    SWITCHES,
    row_of,
    rows_among,
    valid_params,
)
from losh.experiments.identity import Origin, shared_parameters
from losh.experiments.references import cached_output
from losh.experiments.runs import Experiment
from losh.migrations import ablation as earlier_lines
from losh.report.comparability import TRAINED, RunData
from losh.report.control import SET_BY_ROWS, params_digest
from losh.report.provenance import changed_code
from losh.report.scores import as_text
from losh.train.short_texts import SHORTENED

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
    *(
        f"{key}_interval.{end}"
        for key in ("mean_iou", "j_and_f", "per_expression.mean.j_and_f")
        for end in ("low", "high")
    ),
]
"""Columns of the CSV after those, as far as a run has them."""
_FURTHER = re.compile(
    rf"right_object|{SHORTENED}"
    r"|sets\.[^.]+\.(right_object|(mean_iou|j_and_f)(_interval\.(low|high))?)"
)
"""Further columns of numbers. The user names the sets of sentences."""
DATA = [SCORED, TRAINED]
"""Columns of the CSV after the scores, as far as runs have them: `RunData.names`."""
IDENTITY = ["parameters", "amounts", "usual_amounts", "code", "edited", "settings"]
"""The last columns, which say what ran without any commit at hand: `shared_parameters`; as JSON,
the weights and the probability of the parts that are on, those of them that `weights` leaves out,
and `Origin.files`; the source files that differ from those of `start`; and its `params_digest_at`.
They are "" where that is unknown."""


def runs_of(experiments: list[Experiment]) -> pd.DataFrame:
    """Return a line per ablation experiment and dataset, failed and waiting ones included.

    Columns: COLUMNS, `rev` (the experiment's own commit), IDENTITY, and SCORES, those of sets
    and DATA, NaN where a run has none. `dataset` is "" before a run has scores.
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
        line: dict[str, Any] = {
            "base": params[BASE],
            "row": row,
            "seed": params[SEED],
            "changes": _changes(params, start),
            "weights": _weights(_amounts(params), _usual_amounts(start)),
            "start": run.start[:7],
            "state": run.state,
            "rev": run.rev,
            **_identity(params, start, run.origin, run.code),
            "settings": params_digest_at(run.start[:7], params[BASE]),
            **({SHORTENED: run.training[SHORTENED]} if SHORTENED in run.training else {}),
        }
        if row == pretrained.ROW:
            line |= _of_pretrained(params, start)
        for dataset, scores in run.scores.items() or [("", {})]:
            name, _, split = dataset.partition(" ")
            names = run.data.get(name, RunData()).names(split)
            lines.append(line | {"dataset": dataset} | scores | names)
    numbers = _numbers_among(key for line in lines for key in line)
    return pd.DataFrame(lines, columns=[*COLUMNS, "rev", *numbers, *DATA, *IDENTITY])


def _of_pretrained(params: dict[str, Any], start: dict[str, Any]) -> dict[str, Any]:
    """Return the cells in which that row has nothing of the base pipeline and its training."""
    read = {key: value for key, value in params.items() if key.startswith(pretrained.READ)}
    return {
        "base": pretrained.MODEL,
        "seed": 0,
        "changes": _changes(read, start | pretrained.settings(start)),
        "parameters": pretrained.parameters(params),
        **dict.fromkeys(("weights", "settings"), ""),
        **dict.fromkeys(("amounts", "usual_amounts"), "{}"),
    }


def _numbers_among(columns: Iterable[str]) -> list[str]:
    return [*dict.fromkeys([*SCORES, *sorted(filter(_FURTHER.fullmatch, columns))])]


def _identity(
    params: dict[str, Any], start: dict[str, Any], origin: Origin, edited: list[str]
) -> dict[str, str]:
    amounts, usual = {key: float(x) for key, x in _amounts(params).items()}, _usual_amounts(start)
    return {
        "parameters": shared_parameters(params),
        "amounts": json.dumps(amounts),
        "usual_amounts": json.dumps({key: x for key, x in amounts.items() if x == usual[key]}),
        "code": json.dumps(origin.files, sort_keys=True) if origin.files else "",
        "edited": " ".join(edited),
    }


def read_table(path: Path, here: pd.DataFrame | None = None) -> pd.DataFrame:
    """Read the successful runs of metrics/ablation.csv; an empty table where there is no file.

    Further columns stay, as text. Lines of releases before 0.15.0 get their IDENTITY from the runs
    `here` (of `runs_of`), or else from their `start`, if that is at hand.

    Raises:
        UserError: the file is not such a table.
    """
    if not exists(path):
        return runs_of([])
    try:
        read = pd.read_csv(path, dtype=str, keep_default_na=False)
        scores = read.reindex(columns=_numbers_among(read)).apply(pd.to_numeric)
        others = read.drop(columns=[*COLUMNS, *scores, *IDENTITY, "rev"], errors="ignore")
        others = others.reindex(columns=[*dict.fromkeys([*DATA, *others])])
        table = read[COLUMNS].assign(seed=read["seed"].astype(int), rev="")
        identity = read.reindex(columns=IDENTITY, fill_value="")
        table = table.join([scores, others.mask(others == ""), identity])
        table = table[table["state"] == "success"].reset_index(drop=True)
        is_guess = table["parameters"] == ""
        for index, line in table.iterrows():
            for column, value in _missing_identity(line).items():
                table.loc[index, column] = value
        # A damaged cell fails here, and not in a table.
        for cell in filter(None, table[["amounts", "usual_amounts", "code"]].to_numpy().flat):
            dict(json.loads(cell))
    except KeyError, TypeError, ValueError, YAMLError, UserError:
        raise UserError(
            f"{path} is not a table of `losh ablation show`", "Restore it from Git, or remove it"
        ) from None
    here = runs_of([]) if here is None else here
    return earlier_lines.corrected(table, is_guess, here, [*COLUMNS, *SCORES])


def _missing_identity(line: pd.Series) -> dict[str, str]:
    if line["parameters"]:
        return {} if line["usual_amounts"] else earlier_lines.amounts_as_json(line, parse_yaml)
    if not (start := _params_at(line["start"])):
        return {}
    amounts_of = partial(_amounts_of_row, line["row"], start)
    params = earlier_lines.guessed_params(line, start, parse_yaml, amounts_of)
    identity = _identity(params, start, Origin.of_commit(line["start"]), [])
    return identity | {"settings": params_digest_at(line["start"], line["base"])}


def _amounts_of_row(row: str, start: dict[str, Any], params: dict[str, Any]) -> dict[str, float]:
    """Return the usual amounts of a row's parts, and 0 for the other parts."""
    parts, usual = {*ROWS[row][0]} if row in ROWS else set(), _usual_amounts(start)
    # None for the parameters of an earlier release, or with a removed key.
    without = valid_params(params | {SWITCHES["consistency"]: 0})
    if without and not without.train.consistency_has_weights:
        parts.discard("consistency")
    return {key: usual[key] if part in parts else 0 for part, (key, _) in _AMOUNTS.items()}


def _params_at(commit: str) -> dict[str, Any]:
    is_commit = re.fullmatch(r"[0-9a-f]+|HEAD", commit)  # a cell is no option of git
    return flat((is_commit and parse_yaml(text_at(commit, "params.yaml") or "")) or {})


def names_of(runs: pd.DataFrame) -> list[dict[str, str]]:
    """Return the `RunData.names` of each run."""
    return [row.dropna().to_dict() for _, row in runs.reindex(columns=DATA).iterrows()]


def other_code(runs: pd.DataFrame) -> str:
    """Say in which source files or named files some runs differ; "" if in none."""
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
    unknown = "of " + runs["start"] + " " + runs["changes"]
    runs = runs.assign(parameters=runs["parameters"].where(runs["parameters"] != "", unknown))
    head, is_current = _params_at("HEAD"), pd.Series(False, runs.index)
    for (base, parameters), table in runs.groupby(["base", "parameters"]):
        labels = table["changes"].iloc[0], table["settings"].iloc[0] or table["start"].iloc[0]
        digest = pretrained.parameters if base == pretrained.MODEL else shared_parameters
        if head and parameters == digest(head | {BASE: base}):
            labels = "", params_digest(text_at("HEAD", "params.yaml") or "", str(base))
            is_current[table.index] = True
        runs.loc[table.index, ["changes", "settings"]] = labels
        runs.loc[table.index, "weights"] = _common_weights(table)
    runs = pd.concat([runs[is_current], runs[~is_current]])
    first = runs.groupby(["base", "changes", "dataset"])["parameters"].transform("first")
    return runs[runs["parameters"] == first].drop_duplicates([*GROUP, "seed"])


def _common_weights(table: pd.DataFrame) -> list[str]:
    """Name the amounts that differ from those which the newest runs took for the usual ones."""
    usual: dict[str, float] = {}
    for cell in filter(None, table["usual_amounts"]):
        usual = json.loads(cell) | usual
    return [
        _weights(json.loads(amounts), usual) if amounts else weights
        for amounts, weights in zip(table["amounts"], table["weights"], strict=True)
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


def _amounts(params: dict[str, Any]) -> dict[str, float]:
    """Return the weights and the probability of the parts that are on."""
    return {key: params[key] for key, _ in _AMOUNTS.values() if params.get(key)}


def _usual_amounts(start: dict[str, Any]) -> dict[str, float]:
    return {key: start.get(key) or usual for key, usual in _AMOUNTS.values()}


def _weights(amounts: dict[str, float], usual: dict[str, float]) -> str:
    """Return the amounts that are not the usual ones, as `-S` takes them."""
    return " ".join(f"{key}={as_text(x)}" for key, x in amounts.items() if usual.get(key) != x)
