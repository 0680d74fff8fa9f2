"""Fit the loader into shared memory, through which its workers hand over their tensors.

A container has 64 MB unless it is given more. A worker that finds no room there prints a traceback,
and PyTorch's loader waits for its batch for ever.
"""

import os
import pickle
import shutil
import sys
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass
from functools import cache
from pathlib import Path
from typing import Any

from torch import Tensor

FOLDER = Path("/dev/shm")
PREFETCHED = 2
"""Batches that each worker loads ahead: PyTorch's `prefetch_factor`."""
IN_USE = 2
"""Batches that the training holds: it lets one go when it has the next."""


def fitting_workers(wanted: int, clips: list[Any], batch_size: int) -> int:
    """Return how many of the wanted workers fit into this process's share of shared memory.

    Args:
        clips: some that are loaded, which stand for all.
        batch_size: the most clips in one of this process's batches.
    """
    clip = sum(tensor.untyped_storage().nbytes() for tensor in _tensors(clips)) / max(1, len(clips))
    batch = clip * batch_size * int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    if not batch or not FOLDER.is_dir():  # macOS has no such limit
        return wanted
    machine = _machine(FOLDER)
    workers = max(0, min(wanted, int((machine.free / batch - IN_USE) // PREFETCHED)))
    if workers < wanted and not machine.is_noted and os.environ.get("LOCAL_RANK", "0") == "0":
        machine.is_noted = True
        needed = batch * (wanted * PREFETCHED + IN_USE)
        print(
            f"note: shared memory ({FOLDER}) has {machine.free / 2**20:,.0f} MB free, so clips are "
            f"loaded by {workers} worker(s) instead of {wanted}. Results are the same. For full "
            f"speed, start the container with --shm-size={int(1.5 * needed) // 2**30 + 1}g",
            file=sys.stderr,
        )
    return workers


class _SharedMemory:
    """What was free before any process of this training had loaded, and whether a note said so."""

    def __init__(self, folder: Path) -> None:
        self.free, self.is_noted = shutil.disk_usage(folder).free, False


_machine = cache(_SharedMemory)


def hand_over(clips: Any) -> Any:
    """In a worker, move a batch into shared memory; without room, send it through the pipe.

    Clips differ in size, and other programs use shared memory too.
    """
    try:
        for tensor in _tensors(clips):
            tensor.share_memory_()
    except RuntimeError as error:
        # PyTorch leaves the empty file that its message names.
        if name := str(error).partition("</")[2].partition(">")[0]:
            (FOLDER / name).unlink(missing_ok=True)
        return _Copied(pickle.dumps(clips))
    return clips


class _Copied:
    """Pickled clips, which arrive in the other process as the clips themselves."""

    def __init__(self, data: bytes) -> None:
        self.data = data

    def __reduce__(self) -> tuple[Any, ...]:
        return pickle.loads, (self.data,)


def _tensors(value: Any) -> Iterator[Tensor]:
    if isinstance(value, Tensor):
        yield value
    elif isinstance(value, list | tuple):
        for part in value:
            yield from _tensors(part)
    elif isinstance(value, Mapping):
        yield from _tensors([*value.values()])
    elif is_dataclass(value):
        yield from _tensors([getattr(value, field.name) for field in fields(value)])
