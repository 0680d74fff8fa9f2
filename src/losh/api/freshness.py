"""Refuse data of other parameters or source files: outside DVC, nothing reruns a stage."""

import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from pydantic import BaseModel, ValidationError

from losh.core.dotted import ABSENT, edits, value_at
from losh.core.params import MovingShapesParams, Params
from losh.core.params.no_effect import unread_keys
from losh.core.reuse.dvc_files import locked_outs, locked_params, locked_stages, md5_of
from losh.core.runtime.files import exists, is_dir, is_file, read_json
from losh.core.runtime.hashes import sha256_of
from losh.data.download.versions import has_changed
from losh.data.train_data import TrainingPart, artefact_files
from losh.errors import UserError

_COMMAND = "dvc repro train_data"
_ADVICE = f"Write the value that you want into params.yaml, and run `{_COMMAND}`"
_SAME_DATA = {"flow.batch_size"}
"""Keys that are read, and change no output."""
_Difference = tuple[str, Any, Any]
"""A key, the data's value, and that of the parameters."""


def require_prepared(params: Params, root: Path, names: list[str], with_flow: bool) -> None:
    """Compare the parameters with the datasets' indices and sources, and the dvc.lock of `root`.

    Raises:
        UserError: names the first key that differs, and the command that prepares the data.
    """
    with_flow = with_flow and params.train.losses.consistency > 0
    for name in names:
        _refuse(_of_indices(params, root, name, with_flow), params, root)
        _require_same_source(params, root, name)
    stages = locked_stages(root=root.absolute().parent) if root.name == "data" else {}
    stage = stages.get("train_data")
    if stage is None:
        note = f"no dvc.lock records {root}, so we cannot compare all its parameters with yours"
        print(f"note: {note}", file=sys.stderr)
        return
    sections: dict[str, BaseModel] = {f"datasets.{name}": params.datasets[name] for name in names}
    sections |= {"frames": params.frames, "short_text": params.short_text}
    sections |= {"flow": params.flow} if with_flow else {}
    if not _is_recorded(stages, root, names):
        raise UserError(
            f"{root} is not what dvc.lock records, so it may be of other parameters",
            f"Run `{_COMMAND}`",
        )
    _refuse(_of_lock(locked_params(stage), sections), params, root)


def _refuse(differences: Iterator[_Difference], params: Params, root: Path) -> None:
    for key, had, asked in differences:
        is_known = ABSENT not in (had, asked)
        if is_known and key not in _SAME_DATA and key not in unread_keys(params.by_section()):
            raise UserError(f"{key} is {asked}, but {root} was prepared with {had}", _ADVICE)


def _of_indices(params: Params, root: Path, name: str, with_flow: bool) -> Iterator[_Difference]:
    """Yield the differences that the data themselves show."""
    if not is_dir(root / "frames" / name):
        raise UserError(
            f"{root.absolute() / 'frames' / name} is missing",
            f"Run `{_COMMAND}` with these parameters, or give the project's data/ as root=",
        )
    frames = read_json(root / "frames" / name / "index.json", _COMMAND)
    if (window := frames["window"]) != params.frames.window:
        what = f"frames.window is {params.frames.window}, but {root} has windows of {window}"
        raise UserError(what, _ADVICE)
    if with_flow and frames["protocol"] != "refcoco":  # pictures have none
        flow = read_json(root / "flow" / name / "index.json", _COMMAND)
        if not flow["videos"]:
            weight = params.train.losses.consistency
            what = f"train.losses.consistency is {weight}, but {root} has no flow of {name}"
            raise UserError(what, _ADVICE)
        had = flow.get("recipe", {}) | {"neighbours": flow.get("neighbours", 1)}
        keys = {"model", "short_side", "stored_stride", "iterations", "neighbours"}
        yield from edits("flow", had, params.flow.model_dump(include=keys))
    features, precision = root / "features" / name / "index.json", params.train.cache_precision
    if params.caches_frames and precision != "auto" and exists(features):
        recipes = read_json(features, _COMMAND)["recipes"]
        if "frames" in recipes:
            yield from edits("train.cache_precision", recipes.get("precision", "fp32"), precision)


def _of_lock(recorded: dict[str, Any], sections: dict[str, BaseModel]) -> Iterator[_Difference]:
    for key, section in sections.items():
        had = value_at(recorded, key)
        with suppress(ValidationError):  # it adds the keys that params.yaml left to their defaults
            had = type(section).model_validate(had).model_dump(mode="json")
        yield from edits(key, had, section.model_dump(mode="json"))


def _is_recorded(stages: dict[str, Any], root: Path, names: list[str]) -> bool:
    """Whether dvc.lock describes these data. `git checkout` changes only the lock."""
    outs = {path: md5 for path, (_, md5) in locked_outs(stages).items()}
    stage, path = stages["train_data"], root / "train_data.json"
    if not exists(path) or md5_of(path) not in [out.get("md5") for out in stage["outs"]]:
        return False
    for name in names:  # train_data.json says nothing of test data
        table = artefact_files(name, root)["short_text"]
        if exists(table) and outs.get(f"data/short_text/{name}.csv") not in (None, md5_of(table)):
            return False
        runs = (stages.get(f"{one}@{name}", {}) for one in ("extract_frames", "parse_text"))
        read = {(dep["path"], dep.get("md5")) for run in runs for dep in run.get("deps", ())}
        if any(one == f"data/raw/{name}" and md5 != outs.get(one) for one, md5 in read):
            return False
    fraction = locked_params(stage).get("train.validation_fraction")
    described = read_json(path, _COMMAND)["datasets"].items()
    return all(_has_digests(name, root, known, fraction != 0) for name, known in described)


def _has_digests(name: str, root: Path, known: dict[str, str], validates: bool) -> bool:
    files = {part: path for part, path in artefact_files(name, root).items() if is_file(path)}
    if all(sha256_of(path) == known[part] for part, path in files.items()):
        return True  # earlier releases digested whole files
    return TrainingPart.of(name, root, validates).clip_digests().items() <= known.items()


def _require_same_source(params: Params, root: Path, name: str) -> None:
    """Refuse data whose source has changed since download read it. A missing one is no change."""
    dataset = params.datasets[name]
    if not isinstance(dataset, MovingShapesParams) and has_changed(name, dataset, root):
        what = f"the files of {name} have changed since {root} was prepared"
        raise UserError(what, f"Run `{_COMMAND}`")
