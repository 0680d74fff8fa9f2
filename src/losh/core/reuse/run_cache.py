"""The part of the stage check that spares DVC a run after an edit that changes no result.

DVC compares the bytes of listed modules. If a recorded run had the same digest in data/code/ and
the same parameters, it is entered into DVC's run cache under today's hashes too. DVC still compares
the command and the data, then checks the outputs out. An entry that it cannot use only means that
the stage runs.
"""

import json
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from losh.core.dotted import value_at
from losh.core.reuse.cache_key import CODE_DIGESTS, StageCode
from losh.core.reuse.dvc_files import (
    cached_file,
    dvc_cache,
    locked_params,
    locked_stages,
    md5_of,
    project_params,
    quick_yaml,
    write_to_cache,
)
from losh.core.runtime.git import text_at

Run = dict[str, Any]
"""A stage as dvc.lock has it: cmd, deps, params and outs."""


def enter_equal_runs(stages: Iterable[StageCode]) -> None:
    """Enter the recorded runs that differ from today's only in comments or messages."""
    if not Path("dvc.lock").is_file() or not (dvc_cache() / "files").is_dir():
        return
    locks = [locked_stages(commit) for commit in (None, "HEAD")]
    cached, values = [one.read_text("utf-8", "replace") for one in cached_runs()], project_params()
    for code in stages:
        digest = f"{CODE_DIGESTS}/{code.stage}.json"
        program = md5_of(Path(digest)) if Path(digest).is_file() else ""
        today = {
            dep: hash_of_dep(dep, files) for dep, files in code.files_of(code.code_deps()).items()
        }
        runs = [run for lock in locks for run in lock.values()]
        for run in [*runs, *(quick_yaml(text) for text in cached if program in text)]:
            then = {dep["path"]: dep.get("md5") for dep in run.get("deps", ())}
            is_same_code = then.get(digest) == program and today.keys() <= then.keys()
            if is_same_code and has_params(run, values):
                deps = [
                    dep | {"md5": today[dep["path"]]} if dep["path"] in today else dep
                    for dep in run["deps"]
                ]
                if (now := run | {"deps": deps}) != run:
                    with suppress(OSError):  # a cache that we may only read
                        _enter(now)


def cached_runs() -> list[Path]:
    """Return the files of DVC's run cache, the newest first."""
    files = dvc_cache().glob(f"runs/*/*/{'[0-9a-f]' * 64}")
    return sorted(files, key=lambda path: path.stat().st_mtime_ns, reverse=True)


def has_params(run: Run, values: dict[str, Any]) -> bool:
    """Whether a run agrees with these values of params.yaml."""
    return all(value_at(values, key) == then for key, then in locked_params(run).items())


def hash_of_dep(dep: str, files: dict[str, Path]) -> str:
    """Hash a file, or a folder with these files, as DVC does."""
    if dep in files:
        return md5_of(files[dep])
    inside = sorted((os.path.relpath(name, dep), path) for name, path in files.items())
    listing = [{"md5": md5_of(path), "relpath": name} for name, path in inside]
    return f"{md5_of(json.dumps(listing).encode())}.dir"


def _enter(run: Run) -> None:
    """Write a run into the run cache, unless that has one of the same inputs."""
    from dvc.utils import dict_sha256

    inputs = run | {"outs": [out["path"] for out in run["outs"]]}
    key, value = (dict_sha256(one, exclude=["size", "nfiles"]) for one in (inputs, run))
    for out in run["outs"]:
        # Git holds the metrics, so `dvc pull` does not bring them into the cache.
        if out["path"].endswith(".json") and not cached_file(out["md5"]).exists():
            for commit in (None, "HEAD"):
                if md5_of(content := (text_at(commit, out["path"]) or "").encode()) == out["md5"]:
                    write_to_cache(cached_file(out["md5"]), content)
    folder = dvc_cache() / "runs" / key[:2] / key
    if not folder.exists() and all(cached_file(out["md5"]).exists() for out in run["outs"]):
        write_to_cache(folder / value, json.dumps(run).encode())
