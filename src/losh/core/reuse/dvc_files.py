"""Read dvc.yaml and dvc.lock without the second that importing DVC takes."""

import hashlib
import io
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from ruamel.yaml import YAMLError

from losh.core.configuration import read_text, read_yaml, shared_yaml
from losh.core.dotted import ABSENT, value_at
from losh.core.runtime import layout
from losh.core.runtime.files import atomic_write, is_file
from losh.core.runtime.git import text_at
from losh.core.runtime.layout import PARAMS
from losh.core.runtime.unrecorded import unrecorded
from losh.errors import UserError, first_line

STAGES = (
    *("check", "download", "extract_frames", "compute_flow", "parse_text", "compute_features"),
    *("find_candidates", "train_data", "train", "evaluate", "report"),
)
"""Ours. dvc.yaml may hold others, in any form that DVC accepts."""
DATASET = "${key}"


@dataclass(frozen=True)
class StageEntry:
    """What DVC watches of a stage. The texts may still hold `DATASET`."""

    cmd: Any
    deps: list[str]
    params: list[str]
    """Dotted keys of params.yaml."""
    others: dict[str, Any] = field(default_factory=dict)
    """Values of other parameter files, and DVC's hashes of remote deps, by their paths."""
    outs: list[str] = field(default_factory=list)
    """With metrics and plots."""


def workflow_folder() -> Path:
    """Return the folder of the dvc.yaml that counts: the project's, else the package's own."""
    return Path.cwd() if is_file(Path("dvc.yaml")) else layout.ROOT


def stage_definitions() -> dict[str, Any]:
    """Return the stages of dvc.yaml by name; of a `foreach`, what it repeats.

    Raises:
        UserError: there is no dvc.yaml.
    """
    stages = (shared_yaml(read_text(workflow_folder() / "dvc.yaml")) or {}).get("stages") or {}
    return {name: stage.get("do", stage) for name, stage in stages.items()}


def written_entry(stage: str, base: str, dataset: str = DATASET) -> StageEntry:
    """Return a stage as dvc.yaml has it, with only `${model.base}` and `DATASET` filled in."""
    written = stage_definitions().get(stage, {})
    keys: list[str] = []
    for item in written.get("params", []):
        keys += [item] if isinstance(item, str) else item.get(PARAMS.name) or []
    deps = [dep for dep in written.get("deps", []) if isinstance(dep, str)]
    outs = [one for kind in ("outs", "metrics", "plots") for one in written.get(kind, [])]
    deps, keys, outs = (
        [text.replace("${model.base}", base).replace(DATASET, dataset) for text in texts]
        for texts in (deps, keys, [one if isinstance(one, str) else min(one) for one in outs])
    )
    return StageEntry(written.get("cmd"), deps, keys, outs=outs)


@unrecorded()  # DVC reads files of git, such as .gitmodules
def resolved_entry(stage: str, base: str, dataset: str) -> StageEntry:
    """Return a stage with all that it watches. DVC resolves what our own stages do not use.

    Raises:
        UserError: DVC cannot read it.
    """
    written, entry = stage_definitions().get(stage, {}), written_entry(stage, base, dataset)
    items = [*written.get("params", []), *written.get("deps", [])]
    is_plain = "wdir" not in written and all(isinstance(item, str) for item in items)
    if is_plain and not re.search(r"\$\{(?!key\})|://", str(entry)):
        return entry
    from dvc.dependency import ParamsDependency
    from dvc.exceptions import DvcException
    from dvc.repo import Repo

    folder = workflow_folder()
    try:
        with Repo(str(folder)) as repo:
            stages = repo.stage.load_all(str(folder / "dvc.yaml"), stage)
            found = next((one for one in stages if one.name == f"{stage}@{dataset}"), stages[0])
            entry = StageEntry(found.cmd, [], [], outs=[str(out) for out in found.outs])
            for dep in found.deps:
                if dep.protocol != "local":
                    entry.others[dep.def_path] = str(dep.get_hash())
                elif not isinstance(dep, ParamsDependency):
                    entry.deps.append(dep.fs_path.removeprefix(f"{folder}/"))
                elif dep.params and Path(dep.fs_path) == folder / PARAMS:
                    entry.params.extend(dep.params)
                else:
                    entry.others[dep.def_path] = dep.read_params()
    except DvcException as error:
        what = f"DVC cannot read the stage {stage}: {first_line(error)}"
        raise UserError(what, "Correct it in dvc.yaml") from None
    return entry


def project_params() -> dict[str, Any]:
    """Return the unchecked values of params.yaml; {} without it."""
    values = read_yaml(PARAMS) if is_file(PARAMS) else {}
    return values if isinstance(values, dict) else {}  # it may be another program's


def locked_stages(commit: str | None = None, root: Path = Path()) -> dict[str, Any]:
    """Return the stages of the dvc.lock in `root`, which callers must not change; {} without it.

    Args:
        commit: that has the file; None: the workspace.
    """
    return quick_yaml(text_at(commit, "dvc.lock", root) or "").get("stages") or {}


def locked_outs(stages: dict[str, Any]) -> dict[str, tuple[str, str | None]]:
    """Return each output of `locked_stages` -> the stage that makes it, and its MD5."""
    return {
        out["path"]: (name, out.get("md5"))
        for name, stage in stages.items()
        for out in stage.get("outs", ())
    }


def locked_params(stage: dict[str, Any]) -> dict[str, Any]:
    """Return dotted key -> the value in params.yaml with which one of `locked_stages` ran."""
    return stage.get("params", {}).get(PARAMS.name, {})


def quick_yaml(text: str) -> dict[str, Any]:
    """Parse a mapping that DVC wrote; {} if the text is none."""
    with suppress(YAMLError, TypeError, ValueError):
        return dict(shared_yaml(text) or {})
    return {}


def dvc_cache() -> Path:
    """Return the folder of DVC's cache."""
    return _cache_of(Path.cwd())


def md5_of(content: Path | bytes) -> str:
    """Return DVC's hash of a file, or of its contents."""
    with content.open("rb") if isinstance(content, Path) else io.BytesIO(content) as file:
        return hashlib.file_digest(file, lambda: hashlib.md5(usedforsecurity=False)).hexdigest()


def cached_file(md5: str) -> Path:
    """Return where DVC's cache has a file, or the listing of a folder."""
    return dvc_cache() / "files" / "md5" / md5[:2] / md5[2:]


def with_contents(hashes: Iterable[str]) -> set[str]:
    """Add the hashes of the files in those folders whose listings the cache has."""
    found = set(hashes)
    for listing in [cached_file(md5) for md5 in found if md5.endswith(".dir")]:
        if is_file(listing):
            found.update(re.findall(r'"md5": ?"(\w+)"', listing.read_text("utf-8")))
    return found


def write_to_cache(path: Path, content: bytes) -> None:
    """Write a file of DVC's cache, whose folders a group may share."""
    # Beside the others: DVC fails at a run's folder that is empty, or holds a temporary file.
    with atomic_write(whole := dvc_cache() / f".{path.name}") as part:
        part.write_bytes(content)
    for folder in (path.parents[2], path.parents[1], path.parent):
        if not folder.exists():
            folder.mkdir()
            folder.chmod(folder.parent.stat().st_mode)
    whole.replace(path)


def store_in_cache(file: Path) -> None:
    """Store an output that was changed behind DVC: `dvc checkout` replaces only stored ones."""
    with suppress(OSError):  # a cache that we may only read
        if not (cached := cached_file(md5_of(file))).exists():
            write_to_cache(cached, file.read_bytes())


@cache
def _cache_of(folder: Path) -> Path:
    from dvc.config import Config, ConfigError

    for root in (folder, *folder.parents):
        if (root / ".dvc").is_dir():
            with suppress(ConfigError):
                return Path(Config(str(root / ".dvc"))["cache"].get("dir", root / ".dvc/cache"))
    return folder


def missing_params(values: dict[str, Any]) -> list[str]:
    """Return the keys that stages depend on and the values of a params.yaml lack."""
    base = values.get("model", {}).get("base", "")
    keys = {key for stage in STAGES for key in written_entry(stage, base).params}
    return sorted(key for key in keys if "${" not in key and value_at(values, key) is ABSENT)
