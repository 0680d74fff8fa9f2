"""The finished videos and batches of an evaluation, kept in scratch/evaluate until it ends."""

import json
import shutil
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from losh.core.reuse.cache_key import must_recompute
from losh.core.runtime.distributed import Processes, require_shared_folder
from losh.core.runtime.files import add_to_zip, atomic_write, fingerprint
from losh.core.runtime.locks import keep_newest, locked

KEPT = 8
"""Stopped evaluations that stay: the newest."""
_SCORES = "scores.json"


@dataclass
class Part:
    """The result of one video or batch."""

    scores: Any
    """JSON values; NumPy's and ASCII bytes are converted."""
    masks: dict[str, bytes] = field(default_factory=dict)
    """PNG files by their names in masks.zip."""


@dataclass
class FinishedParts:
    """One zip for each finished part, in a folder that is named by all that decides the results."""

    folder: Path | None = None
    """None keeps nothing."""
    files: list[Path] = field(default_factory=list)
    """Those that this process has read or written."""

    def read(self, key: Any) -> Part | None:
        """Return a part by its key of JSON values; None if it is missing or damaged."""
        if self.folder is None:
            return None
        path = self.folder / f"{fingerprint(key)}.zip"
        try:
            with zipfile.ZipFile(path) as archive:
                entries = {name: archive.read(name) for name in archive.namelist()}
            part = Part(json.loads(entries.pop(_SCORES)), entries)
        except (OSError, EOFError, KeyError, RuntimeError, ValueError, zipfile.BadZipFile):
            return None
        self.files.append(path)
        return part

    def write(self, key: Any, part: Part) -> None:
        """Keep a part, whole or not at all."""
        if self.folder is None:
            return
        path = self.folder / f"{fingerprint(key)}.zip"
        with atomic_write(path) as file, zipfile.ZipFile(file, "w") as archive:
            add_to_zip(archive, _SCORES, json.dumps(part.scores, default=_plain).encode())
            for name, data in part.masks.items():
                add_to_zip(archive, name, data)
        self.files.append(path)

    def of_another_model(self, name: str) -> "FinishedParts":
        """Return the parts of a second model that the same evaluation scores."""
        return FinishedParts(self.folder / name if self.folder else None)


@contextmanager
def finished_parts(folder: Path, processes: Processes) -> Iterator[FinishedParts]:
    """Open an evaluation's folder. The same evaluation in another experiment waits meanwhile."""
    with locked(folder, wait=True) if processes.is_main else nullcontext():
        if processes.is_main:
            others = [path for path in folder.parent.iterdir() if path.is_dir() and path != folder]
            keep_newest(others, KEPT - 1)
            if must_recompute():
                shutil.rmtree(folder, ignore_errors=True)
            if count := sum(1 for _ in folder.glob("[!.]*.zip")):
                print(f"evaluate: resumes with {count} finished videos or batches from {folder}")
            folder.mkdir(exist_ok=True)
        processes.wait()
        require_shared_folder(folder, processes)
        yield FinishedParts(folder)


def _plain(value: Any) -> Any:
    return value.decode() if isinstance(value, bytes) else value.tolist()
