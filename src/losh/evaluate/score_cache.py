"""Each model's masks and their scores, by video or batch, kept in scratch/evaluate."""

import json
import os
import shutil
import zipfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, is_dataclass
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
_VALUES = "values.json"
_OUTPUTS = """
    expressions.csv intervals.json masks.zip submission.zip subjects.json subjects cases pictures
"""
"""All that our code writes into data/evaluate/D, but for hidden files."""
_ADDED, _LOWERED = "added_file", "lowered"
"""Marks of a folder whose parts a clean run might not repeat. It is kept only until a success."""


@dataclass
class Part:
    """The masks or the scores of one video or batch."""

    values: Any
    """JSON values; NumPy's and dataclasses are converted."""
    masks: dict[str, bytes] = field(default_factory=dict)
    """PNG files by their names in masks.zip."""
    is_lowered: bool = False
    """Whether memory ran out for it."""


@dataclass
class FinishedParts:
    """One zip for each finished part.

    The folder is named by all that the parts share (`identity`), and a zip by the data of its own.
    """

    folder: Path | None = None
    """None keeps nothing."""
    out: Path | None = None
    """The evaluation's output, in which edited code may write further files for each part."""
    files: list[Path] = field(default_factory=list, init=False)
    """Those that this process has read or written."""
    reused: int = field(default=0, init=False)
    """How many of them it has read."""

    def read(self, key: Any, fits: Callable[[Any], bool] = lambda _: True) -> Part | None:
        """Return a part by its key of JSON values; None if it is missing, damaged or unfit."""
        if self.folder is None:
            return None
        path = self.folder / f"{fingerprint(key)}.zip"
        try:
            with zipfile.ZipFile(path) as archive:
                entries = {name: archive.read(name) for name in archive.namelist()}
            part = Part(json.loads(entries.pop(_VALUES)), entries)
        except (OSError, EOFError, KeyError, RuntimeError, ValueError, zipfile.BadZipFile):
            return None
        if not fits(part.values):
            return None
        self.files.append(path)
        self.reused += 1
        return part

    def write(self, key: Any, part: Part) -> None:
        """Keep a part, whole or not at all."""
        if self.folder is None:
            return
        if part.is_lowered:
            (self.folder / _LOWERED).touch()
        if self.out and (added := _added_file(self.out)) and not (self.folder / _ADDED).exists():
            print(f"note: each run computes all videos, since reuse would not write {added} again")
            (self.folder / _ADDED).write_bytes(os.fsencode(added.name))
        path = self.folder / f"{fingerprint(key)}.zip"
        with atomic_write(path) as file, zipfile.ZipFile(file, "w") as archive:
            add_to_zip(archive, _VALUES, json.dumps(part.values, default=_plain).encode())
            for name, data in part.masks.items():
                add_to_zip(archive, name, data)
        self.files.append(path)


@contextmanager
def finished_parts(
    scratch: Path, name: str, processes: Processes, out: Path, keeps: bool
) -> Iterator[FinishedParts]:
    """Open a model's folder. Another evaluation of the same model waits meanwhile.

    Args:
        name: of the folder; that of the main process counts.
        keeps: the folder stays after a success too.
    """
    folder = resolve_in_repo(scratch / "evaluate") / "scored" / processes.gather(name)[0]
    added, lowered = folder / _ADDED, folder / _LOWERED
    with locked(folder, wait=True) if processes.is_main else nullcontext():
        if processes.is_main:
            _remove_oldest([x for x in folder.parent.iterdir() if x.is_dir() and x != folder])
            # DVC deletes the output of a stopped stage.
            is_lost = added.exists() and not (out / os.fsdecode(added.read_bytes())).exists()
            if is_lost or must_recompute():
                shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(exist_ok=True)
            os.utime(folder)
        processes.wait()
        require_shared_folder(folder, processes)
        yield FinishedParts(folder, out)
        if processes.is_main and (not keeps or added.exists() or lowered.exists()):
            keep_newest([folder], 0)


def _added_file(out: Path) -> Path | None:
    return next((x for x in out.glob("[!.]*") if x.name not in _OUTPUTS.split()), None)


def _remove_oldest(folders: list[Path]) -> None:
    sizes = []
    for folder in folders:
        with suppress(FileNotFoundError):  # another experiment is at work there
            size = sum(file.stat().st_size for file in folder.iterdir())
            sizes.append((folder.stat().st_mtime_ns, size))
    totals = accumulate(size for _, size in sorted(sizes, reverse=True)[:KEPT])
    keep_newest(folders, max(ALWAYS_KEPT, sum(total <= KEPT_BYTES for total in totals)))


def _plain(value: Any) -> Any:
    return vars(value) if is_dataclass(value) else value.tolist()
