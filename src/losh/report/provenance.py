"""Whether a run's scores were made by its own parameters and model, as dvc.lock tells.

A run that was refused, stopped or given a stage's name leaves the scores of the run before it.
"""

from collections.abc import Iterator
from copy import deepcopy
from pathlib import Path
from typing import Any

from ruamel.yaml import YAMLError

from losh.core.configuration import add_defaults, parse_yaml
from losh.core.dotted import edits
from losh.core.params.no_effect import unread_keys
from losh.core.reuse.dvc_files import locked_outs, locked_params, locked_stages, md5_of
from losh.core.reuse.watching import OUTPUTS
from losh.core.runtime.git import git, text_at

MODEL = "data/model"
CODE = "data/code/"
"""Digests of installed code: an upgrade changes neither the parameters nor the model."""


class Provenance:
    """The dvc.lock and params.yaml of one run.

    Args:
        commit: of the run; None: the workspace.
        root: the folder in which the workflow runs.
    """

    def __init__(self, commit: str | None = None, root: Path = Path()) -> None:
        self.commit, self.root = commit, root
        self.stages = locked_stages(commit, root)
        self.params = values_at(commit, "params.yaml", root) if self.stages else {}
        add_defaults(self.params)
        self.outs = locked_outs(self.stages)

    def outdated(self, dataset: str) -> str:
        """Say why a dataset's scores are those of an earlier run; "" if they are not.

        Also "" where DVC has recorded neither a training nor these scores.
        """
        stage, path = f"evaluate@{dataset}", scores_file(dataset)
        if stage not in self.stages:
            return f"{stage} has not run" if "train" in self.stages else ""
        scores = (text_at(self.commit, path, self.root) or "").encode()
        if md5_of(scores) != self.digest(path):
            return f"{path} is not the file that dvc.lock records"
        return next(self._faults(stage, dataset, set()), "")

    def untrained(self) -> str:
        """Say why the recorded model is that of an earlier run; "" if it is not."""
        return next(self._faults(self.outs[MODEL][0], "", set()), "") if MODEL in self.outs else ""

    def result(self, dataset: str) -> tuple[str, str] | None:
        """Return the digests of the model and of a dataset's scores; None if one is unknown."""
        model, scores = self.digest(MODEL), self.digest(scores_file(dataset))
        return (model, scores) if model and scores else None

    def outputs(self) -> tuple[str | None, ...]:
        """Return the digests of the model and of the scores of all datasets in the parameters."""
        paths = MODEL, *map(scores_file, sorted(self.params.get("datasets") or ()))
        return tuple(map(self.digest, paths)) if self.digest(MODEL) else ()

    def inputs(self) -> dict[str, Any]:
        """Return each stage's command, parameters and the hashes of what no processor changes."""
        computed = [f"data/{name}" for name in OUTPUTS if name not in ("inputs", "code")]
        # Machines have different versions of spaCy's model.
        others = (*computed, "data/train_data.json", "data/inputs/parse_text.json", "metrics/")
        return {
            name: (
                stage.get("cmd"),
                None if name == "check" else stage.get("params"),  # those count by data/inputs
                [dep for dep in stage.get("deps", []) if not dep["path"].startswith(others)],
            )
            for name, stage in self.stages.items()
            if name != "report"
        }

    def code(self) -> list[dict[str, Any]]:
        """Return the records of all code that the stages before the report ran."""
        deps = (dep for _, _, of_stage in self.inputs().values() for dep in of_stage)
        return [dep for dep in deps if dep["path"].startswith((CODE, "src", "stages"))]

    def _faults(self, stage: str, dataset: str, seen: set[str]) -> Iterator[str]:
        """Yield what has changed since this stage, or one before it, last ran."""
        seen.add(stage)
        for key in self._changed_params(stage, dataset):
            yield f"{key} changed after {stage} ran"
        for dep in self.stages[stage].get("deps", []):
            if dep["path"] in self.outs and not dep["path"].startswith(CODE):
                maker, digest = self.outs[dep["path"]]
                if digest != dep.get("md5"):
                    yield f"{dep['path']} changed after {stage} ran"
                if maker not in seen:
                    yield from self._faults(maker, dataset, seen)

    def _changed_params(self, stage: str, dataset: str) -> Iterator[str]:
        then = deepcopy(self.params)
        for key, value in locked_params(self.stages[stage]).items():
            *parents, last = key.split(".")
            section = then
            for name in parents:
                section[name] = section.get(name) or {}
                section = section[name]
            section[last] = deepcopy(value)
        add_defaults(then)  # a key that `losh upgrade` has added is no change
        used = [dataset, *((then.get("train") or {}).get("datasets") or [])]
        for key, _, _ in edits("", then, self.params):
            parts = key.split(".")
            if stage == "check" and key in unread_keys(self.params):  # no stage got it from there
                continue
            if parts[0] != "datasets" or len(parts) == 1 or parts[1] in used:
                yield key

    def digest(self, path: str) -> str | None:
        """Return DVC's hash of an output; None if no stage has recorded it."""
        return self.outs[path][1] if path in self.outs else None


def values_at(commit: str | None, name: str, root: Path) -> dict[str, Any]:
    """Return the mapping of a YAML or JSON file, found as by `text_at`; empty if it has none."""
    try:
        values = parse_yaml(text_at(commit, name, root) or "")
    except YAMLError:
        return {}
    return values if isinstance(values, dict) else {}


def changed_code(start: str, commit: str | None = None, root: Path = Path()) -> list[str]:
    """Return the source files in which a run differs from the commit `start`.

    Args:
        commit: of the run; None: the workspace, with its new files.
    """
    where, revisions = ("--", "src", "stages"), [start, commit] if commit else [start]
    listed = git(
        root, "diff", "--name-only", "--no-renames", "--relative", "-z", *revisions, *where
    )
    new = "" if commit else git(root, "ls-files", "--others", "--exclude-standard", "-z", *where)
    names = f"{listed or ''}{new or ''}".split("\0")
    return sorted({name.removeprefix("src/losh/") for name in names if name})


def scores_file(dataset: str) -> str:
    """Return the path of a dataset's scores in the project."""
    return f"metrics/eval/{dataset}.json"
