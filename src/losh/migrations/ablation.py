"""Complete the lines of metrics/ablation.csv, and the rows' commits, of earlier releases.

Up to 0.14.0, a line said what ran only by its commit and the words of `changes` and `weights`.
In 0.15.0, `amounts` was such words too.
"""

import json
import re
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any, Protocol

import pandas as pd

EDITED = "edited during "
"""In place of the digest of a folder that changed while a row ran. The row's commit follows."""
SHIPPED = Path("metrics/default_ablation.csv")
"""Our own runs, with which a clone's metrics/ablation.csv began up to 0.19.0."""
Parse = Callable[[str], Any]
"""Reads YAML."""
_STARTED = ["base", "start", "changes"]
_SHARED = {"parameters": _STARTED, "amounts": [*_STARTED, "row", "weights"]}
"""A column -> those by which 0.14.0 took runs for equal in it."""


def guessed_params(
    line: pd.Series,
    start: dict[str, Any],
    parse: Parse,
    amounts_of: Callable[[dict[str, Any]], dict[str, float]],
) -> dict[str, Any]:
    """Guess a line's parameters from its commit's. `changes` does not list removed keys.

    Args:
        amounts_of: returns the usual weights of the line's row under some parameters.
    """
    params = start | {"model.base": line["base"]} | _values(line["changes"], parse)
    return params | amounts_of(params) | _values(line["weights"], parse)


def amounts_as_json(line: pd.Series, parse: Parse) -> dict[str, str]:
    """Return `amounts` and `usual_amounts` of a line that lacks the second."""
    text, named = line["amounts"], _values(line["weights"], parse)
    amounts = json.loads(text) if text.startswith("{") else _values(text, parse)
    usual = {key: value for key, value in amounts.items() if key not in named}
    return {"amounts": json.dumps(amounts), "usual_amounts": json.dumps(usual)}


class _Origin(Protocol):
    @property
    def files(self) -> Mapping[str, str]: ...
    @property
    def trees(self) -> list[str]: ...
    def has_code_of(self, rev: str) -> bool: ...


def edited_folders(
    at_start: _Origin, at_end: Mapping[str, str], folders: Collection[str], rev: str
) -> dict[str, str]:
    """Return digests of their own for the folders of code that changed while a row ran.

    The rows of 0.16.0 and 0.17.0, which alone record `trees`, ran in the workspace, and DVC
    committed the code of their end. If the start had other code, nothing tells which a stage ran.
    """
    edited = [name for name in folders if at_start.files.get(name) != at_end.get(name)]
    is_edited = at_start.trees and edited and not at_start.has_code_of(rev)
    return dict.fromkeys(edited if is_edited else (), EDITED + rev[:8])


def corrected(
    table: pd.DataFrame, is_guess: pd.Series, here: pd.DataFrame, results: list[str]
) -> pd.DataFrame:
    """Replace guesses by what is known of runs that were started alike.

    Args:
        table, is_guess: the lines, and those whose identity was guessed just now.
        here: the experiments of this clone.
        results: the columns in which a line equals the experiment that it was written from. That
            experiment also shows a wrong guess which an earlier `show` has stored.
    """
    table, known = table.copy(), [*here.to_dict("records"), *table[~is_guess].to_dict("records")]
    experiments = {_key(run, results): run for run in here.to_dict("records")[::-1]}
    lines = table[table["parameters"] != ""].to_dict("index")  # the others' commit is missing
    own = {index: experiments.get(_key(line, results)) for index, line in lines.items()}
    for column, shared in _SHARED.items():
        true = {_key(run, shared): run for run in known[::-1] if run["parameters"]}
        wrong = {
            _key(line, [*shared, column]): run
            for index, line in lines.items()
            if (run := own[index]) and run[column] != line[column]
        }
        for index, line in lines.items():
            alike = true.get(_key(line, shared)) if is_guess[index] else None
            if run := wrong.get(_key(line, [*shared, column])) or alike:
                columns = [column, "usual_amounts"] if column == "amounts" else [column]
                table.loc[index, columns] = [run[name] for name in columns]
    for index, run in own.items():
        if run and is_guess[index]:  # it may have had edits that its commit lacks
            table.loc[index, ["code", "edited"]] = run["code"], run["edited"]
    return table


def without_shipped(runs: pd.DataFrame, shipped: pd.DataFrame) -> pd.DataFrame:
    """Leave out the lines that equal one of `shipped` in its columns, unless they ran `here`."""
    lines = pd.Series([*runs[[*shipped]].itertuples(index=False)], runs.index, object)
    return runs[runs["here"] | ~lines.isin({*shipped.itertuples(index=False)})]


def _key(line: dict[Any, Any], columns: list[str]) -> tuple[Any, ...]:
    return tuple(None if pd.isna(line[name]) else line[name] for name in columns)


def _values(words: str, parse: Parse) -> dict[str, Any]:
    """Read KEY=VALUE KEY=VALUE, where a value may have spaces."""
    _, *parts = re.split(r"(?:^| )(\w+\.[\w.-]+|trial)=", words)
    return {key: parse(text) for key, text in zip(parts[::2], parts[1::2], strict=True)}
