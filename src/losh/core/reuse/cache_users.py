"""Record who needs outputs in DVC's cache: the checkouts that share it, and running experiments.

A failed experiment makes no commit, so only this record tells `losh disk --free` what it used.
"""

import json
import os
import shlex
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from losh.core.reuse.dvc_files import dvc_cache, locked_outs, locked_stages, project_params
from losh.core.runtime.files import is_dir, paths_below, project_folder, quoted, write_json
from losh.core.runtime.git import git
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import PARAMS
from losh.errors import UserError

_EXPERIMENTS = Path(".dvc/tmp/losh_experiments")


@dataclass(frozen=True)
class Experiment:
    """An experiment of this checkout, when a stage last saw it."""

    name: str
    kind: str
    """`workspace`, `temp` or `queued`."""
    params: dict[str, Any]
    params_blob: str
    """Git's hash of its params.yaml."""
    used: list[str]
    """The hashes of the outputs in its dvc.lock, and the name of its folder in scratch/train."""


def note_experiment(*trainings: str) -> None:
    """In an experiment, record the outputs so far and these folders of scratch/train."""
    if not (name := os.environ.get("DVC_EXP_NAME")) or os.environ.get("RANK", "0") != "0":
        return
    project = project_folder()
    kind = "temp" if "/.dvc/tmp/exps/standalone/" in os.getcwd() else "queued"
    blob = (git(Path(), "hash-object", str(PARAMS)) or "").strip()
    file = project / _EXPERIMENTS / f"{quoted(name)}-{blob[:8]}.json"
    used = {*trainings, *(md5 or "" for _, md5 in locked_outs(locked_stages()).values())}
    used.update(earlier.used if (earlier := _read(file)) else ())
    params = json.loads(json.dumps(project_params(), default=str))
    now = Experiment(name, "workspace" if project == Path.cwd() else kind, params, blob, [*used])
    write_json(file, asdict(now))


def noted_experiments(checkout: Path = Path()) -> list[tuple[Path, Experiment]]:
    """Return each record with its file."""
    files = sorted(paths_below(checkout / _EXPERIMENTS))
    return [(file, one) for file in files if (one := _read(file))]


def _read(file: Path) -> Experiment | None:
    with suppress(FileNotFoundError, IsADirectoryError, ValueError, TypeError):
        return Experiment(**json.loads(file.read_bytes()))
    return None


def note_checkout() -> None:
    """Leave this checkout's path in DVC's cache, unless that is its own."""
    cache, project = dvc_cache().resolve(), project_folder()
    if cache not in (Path.cwd(), project / ".dvc/cache"):
        path = os.path.relpath(project, cache)  # stays true if both are moved
        with suppress(OSError):  # a cache that we may only read
            write_json(cache / f".checkout-{fingerprint(path)}.json", path, if_changed=True)


def noted_checkouts() -> set[Path]:
    """Return the folders that `note_checkout` has recorded."""
    cache = dvc_cache().resolve()
    notes = (x for x in cache.iterdir() if x.match(".checkout-*.json")) if is_dir(cache) else ()
    return {(cache / json.loads(note.read_bytes())).resolve() for note in notes}


def require_writable_cache() -> None:
    """Refuse a shared cache with another user's folders, at which DVC would fail after a stage.

    Raises:
        UserError: names one, and what its owner has to run.
    """
    cache = dvc_cache()
    patterns = ("files", "files/md5", "files/md5/*", "runs", "runs/*", "runs/*/*")
    folders = (folder for pattern in patterns for folder in cache.glob(f"{pattern}/"))
    closed = (folder for folder in folders if not os.access(folder, os.W_OK))
    if os.access(cache, os.W_OK) and (folder := next(closed, None)):
        raise UserError(
            f"you may not write to {folder}, so DVC could not store a stage's outputs",
            f"Its owner runs `find {shlex.quote(str(cache))} -type d -user $USER -exec chmod g+ws "
            "{} +`, and each user `dvc config --local cache.shared group`",
        )
