"""The scored videos and batches of each model, kept in scratch/evaluate for later evaluations."""

import json
import os
import shutil
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from itertools import accumulate
from pathlib import Path
from typing import Any

from losh.core.reuse.cache_key import must_recompute
from losh.core.runtime.distributed import Processes, require_shared_folder
from losh.core.runtime.files import add_to_zip, atomic_write, fingerprint, resolve_in_repo
from losh.core.runtime.locks import keep_newest, locked

KEPT, KEPT_BYTES = 100, 2e9
"""Of the other evaluations, so many of the newest stay, as far as they fit into so many bytes. The
first `ALWAYS_KEPT` stay at any size, since they may have been stopped."""
ALWAYS_KEPT = 7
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
    """One zip for each finished part.

    The folder is named by all that the parts share (`identity`), and a zip by the data of its own.
    """

    folder: Path | None = None
    """None keeps nothing."""
    files: list[Path] = field(default_factory=list)
    """Those that this process has read or written."""
    reused: int = 0
    """How many of them it has read."""
    stays: bool = False
    """Whether the folder is kept after the evaluation has succeeded."""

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
        self.reused += 1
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


@contextmanager
def finished_parts(scratch: Path, name: str, processes: Processes) -> Iterator[FinishedParts]:
    """Open an evaluation's folder. The same evaluation in another experiment waits meanwhile.

    Args:
        name: of the folder; that of the main process counts.
    """
    folder = resolve_in_repo(scratch / "evaluate") / "scored" / processes.gather(name)[0]
    with locked(folder, wait=True) if processes.is_main else nullcontext():
        if processes.is_main:
            _remove_oldest([x for x in folder.parent.iterdir() if x.is_dir() and x != folder])
            if must_recompute():
                shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(exist_ok=True)
            os.utime(folder)
        processes.wait()
        require_shared_folder(folder, processes)
        yield (finished := FinishedParts(folder))
        if processes.is_main and not finished.stays:
            keep_newest([folder], 0)


def _remove_oldest(folders: list[Path]) -> None:
    sizes = []
    for folder in folders:
        with suppress(FileNotFoundError):  # another experiment is at work there
            size = sum(file.stat().st_size for file in folder.iterdir())
            sizes.append((folder.stat().st_mtime_ns, size))
    totals = accumulate(size for _, size in sorted(sizes, reverse=True)[:KEPT])
    keep_newest(folders, max(ALWAYS_KEPT, sum(total <= KEPT_BYTES for total in totals)))


def _plain(value: Any) -> Any:
    return value.tolist()
