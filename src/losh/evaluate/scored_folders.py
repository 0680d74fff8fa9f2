"""The folders in scratch/evaluate that hold each model's masks and scores, and which stay."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from losh.core.reuse.store import shared_items
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.locks import keep_newest, prune
from losh.core.runtime.ranks import Rank, require_shared_folder
from losh.inference.finished_parts import ADDED, LOWERED, FinishedParts

KEPT, KEPT_BYTES = 100, 2e9
"""Of the other evaluations, so many of the newest stay, as far as they fit into so many bytes. The
first `ALWAYS_KEPT` stay at any size, since they may have been stopped."""
ALWAYS_KEPT = 7


def scored_folder(scratch: Path, name: str) -> Path:
    """Return the folder of one model's masks and scores."""
    return resolve_in_repo(scratch / "evaluate") / "scored" / name


@contextmanager
def finished_parts(
    scratch: Path, name: str, processes: Rank, out: Path, keeps: bool
) -> Iterator[FinishedParts]:
    """Open a model's folder. Another evaluation of the same model waits meanwhile.

    Args:
        name: of the folder; that of the main process counts.
        keeps: the folder stays after a success too.
    """
    folder = scored_folder(scratch, processes.gather(name)[0])
    added, lowered = folder / ADDED, folder / LOWERED
    with shared_items(folder) if processes.is_main else nullcontext():
        if processes.is_main:
            keep_newest({*folder.parent.glob("*/")} - {folder}, ALWAYS_KEPT, KEPT, KEPT_BYTES)
            # DVC deletes the output of a stopped stage.
            if added.exists() and not (out / os.fsdecode(added.read_bytes())).exists():
                prune(folder, keep=set())
        processes.wait()
        require_shared_folder(folder, processes)
        yield FinishedParts(folder, out)
        if processes.is_main and (not keeps or added.exists() or lowered.exists()):
            keep_newest([folder], 0)
