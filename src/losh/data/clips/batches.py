"""Batches: which clips form each step, and loading them ahead of the network."""

import atexit
import contextlib
import gc
import multiprocessing
import os
import resource
import signal
import sys
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import replace
from functools import partial
from itertools import batched, chain, islice
from types import TracebackType
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.utils.data import DataLoader, Dataset

from losh.core.runtime.machine import loader_workers, whole_number
from losh.data.clips.dataset import ClipRequest, LoadedClip
from losh.data.clips.padding import Batch, PaddedClips, normalised, padded_bytes
from losh.data.clips.shared_memory import fitting_workers, hand_over
from losh.errors import UserError, is_out_of_memory
from losh.networks.losh.structures import IMAGENET, InputFormat, copy_to

OPEN_FILES = 65536
"""That a process may have, where the system allows it."""
_SAMPLED = 64
"""First batches, whose largest stands for all in the estimate of shared memory."""


class GlobalBatches:
    """The global batches of an epoch; each process takes its part of every batch.

    An epoch is a permutation of all items (windows with their expressions). With sampling weights
    it has as many draws, each first of a dataset, then of an item. Both depend only on
    (seed, epoch), not on resumes or the number of processes.

    Args:
        dataset_of: the dataset of each item.
        keep_last: keep an incomplete last batch; otherwise it is dropped, unless it is the only
            one. If it has fewer items than there are processes, the epoch's first items fill it,
            as in PyTorch's DistributedSampler.
        steps: of an epoch, which then takes a part of the items, or several permutations.
    """

    def __init__(
        self,
        dataset_of: list[str],
        batch_size: int,
        seed: int,
        weights: dict[str, float] | None = None,
        rank: int = 0,
        world: int = 1,
        keep_last: bool = False,
        steps: int | None = None,
    ) -> None:
        self.batch_size = min(batch_size, len(dataset_of))
        if self.batch_size < world:
            raise UserError(
                f"train.batch_size is {batch_size} and there are {len(dataset_of)} training "
                f"windows, too few for {world} processes",
                "Raise train.batch_size, or start fewer processes (LOSH_PROCESSES; with Slurm "
                "LOSH_PROCESSES_PER_NODE)",
            )
        self.dataset_of = np.array(dataset_of)
        self.seed, self.weights, self.rank, self.world = seed, weights, rank, world
        self.keep_last = keep_last
        self.draws = steps * self.batch_size if steps else len(dataset_of)

    @property
    def steps(self) -> int:
        """Optimiser steps per epoch."""
        full, rest = divmod(self.draws, self.batch_size)
        return full + int(self.keep_last and rest > 0)

    def epoch(self, epoch: int, first_step: int = 0) -> Iterator[list[ClipRequest]]:
        """Yield this process's part of each step's global batch, from `first_step` on."""
        order = self._permutation(epoch)
        for step in range(first_step, self.steps):
            first = step * self.batch_size
            count = min(self.batch_size, len(order) - first)
            positions = range(first, first + max(count, self.world))
            yield [
                ClipRequest(int(order[p % len(order)]), (self.seed, epoch, p))
                for p in positions[self.rank :: self.world]
            ]

    def _permutation(self, epoch: int) -> np.ndarray:
        rng = np.random.default_rng((self.seed, epoch))
        if self.weights is None:
            count = len(self.dataset_of)
            rounds = [rng.permutation(count) for _ in range(-(-self.draws // count))]
            return np.concatenate(rounds)[: self.draws]
        names = sorted(self.weights)
        share = np.array([self.weights[name] for name in names])
        picks = rng.choice(len(names), size=self.draws, p=share / share.sum())
        order = np.empty(len(picks), np.int64)
        for i, name in enumerate(names):
            members = np.flatnonzero(self.dataset_of == name)
            wanted = int((picks == i).sum())
            # Whole permutations: no item repeats before all of its dataset have come.
            rounds = [rng.permutation(members) for _ in range(-(-wanted // len(members)))]
            order[picks == i] = np.concatenate(rounds)[:wanted] if rounds else []
        return order


def load_batches(
    dataset: Dataset,
    batches: Iterable[list[Any]],
    device: torch.device,
    collate: Callable[[list[Any]], Any] | None = None,
) -> Generator[Any]:
    """Load the clips of each batch, in order, in as many processes as suit the network's device.

    The processes end when the generator is exhausted or closed, and at the latest when this
    process exits. Small shared memory lowers their number, with a note.

    Args:
        collate: what a worker makes of a batch without errors; a GPU gets that in pinned memory.
            Other batches, and those that it has no memory for, come as lists of clips and of their
            UserErrors.
    """
    workers, rest = loader_workers(device), iter(batches)
    head = [*islice(rest, _SAMPLED)]
    if len(head) < _SAMPLED:  # these are all batches, and a worker without one only costs its fork
        workers = min(workers, len(head[1:]))
    # This process waits for the first batch in any case, and so learns the size of a clip.
    first = [[dataset[request] for request in head[0]]] if workers and head else []
    if first:
        workers = fitting_workers(workers, first[0], max(map(len, head)))
    # Each loaded clip holds three open files, and the usual limit of 1,024 is soon reached.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    most = OPEN_FILES if hard == resource.RLIM_INFINITY else min(OPEN_FILES, hard)
    with contextlib.suppress(OSError, ValueError):  # macOS has another limit besides
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, most), hard))
    loader = DataLoader(
        dataset,
        batch_sampler=chain(head[len(first) :], rest),
        num_workers=workers,
        collate_fn=partial(_collated, collate) if workers else list,
        pin_memory=bool(collate and workers) and torch.cuda.is_initialized(),
        multiprocessing_context="fork" if workers else None,
        worker_init_fn=partial(_start_worker, os.getpid()),
    )
    others = multiprocessing.active_children()
    # Blocked signals stay blocked in a forked process, from its first moment.
    blocked = {signal.SIGTERM, signal.SIGINT} if sys.platform == "linux" else set()
    before = signal.pthread_sigmask(signal.SIG_BLOCK, blocked)
    collects = gc.isenabled()
    gc.disable()  # in a worker, until `_start_worker`
    try:
        loaded = iter(loader)
    finally:
        if collects:
            gc.enable()
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
    started = [child for child in multiprocessing.active_children() if child not in others]

    def end_workers() -> None:
        for worker in started:
            worker.terminate()

    # An error keeps a generator alive in its traceback until Python exits. PyTorch's own function
    # for that moment waits five seconds for each worker.
    atexit.register(end_workers)
    try:
        if first:
            yield first.pop()
        yield from loaded
    finally:
        end_workers()
        atexit.unregister(end_workers)
        # A clip's error keeps this frame, and the garbage collector would close the pipes twice.
        del loaded


def _collated(collate: Callable[[list[Any]], Any] | None, items: list[Any]) -> Any:
    if collate and not any(isinstance(item, UserError) for item in items):
        try:
            items = collate(items)
        except (RuntimeError, MemoryError) as error:
            if not is_out_of_memory(error):  # else the caller tries, who can take smaller batches
                raise
    return hand_over(items)


def _start_worker(parent: int, _: int) -> None:
    # A forked worker must not collect its parent's garbage. Freeing a frame of PyAV waits for
    # FFmpeg's threads, which only the parent has, and the worker would hang for ever.
    gc.freeze()
    gc.enable()
    _end_with_parent(parent)


def _end_with_parent(parent: int) -> None:
    """End a worker when its parent dies or sends SIGTERM; on Linux, ignore the SIGTERM of others.

    Slurm and systemd send SIGTERM to all processes of a job, and a terminal sends Ctrl-C to all.
    A worker that died of it would take the batch for which the training waits before it saves its
    state. PyTorch's own exit of an orphan blocks for ever if a batch is larger than the pipe, and
    the orphan keeps its parent's sockets and GPU memory.
    """

    def wait() -> None:
        while os.getppid() == parent:
            if sys.platform != "linux":
                time.sleep(0.5)
            elif (sent := signal.sigtimedwait({signal.SIGTERM}, 0.5)) and sent.si_pid == parent:
                break
        os._exit(0)  # PyTorch raises an error for any other code

    def report(kind: type[BaseException], error: BaseException, at: TracebackType | None) -> None:
        if not isinstance(error, ConnectionError | EOFError):
            usual_report(kind, error, at)

    # The thread that hands out shared memory calls this hook if the parent dies while it takes a
    # batch. That traceback would hide the launcher's line with the cause.
    usual_report, sys.excepthook = sys.excepthook, report
    threading.Thread(target=wait, daemon=True).start()


def micro_batches(loaded: list[LoadedClip], limit: int | None = None) -> list[list[LoadedClip]]:
    """Divide a step into parts of equal numbers of frames and of annotated frames.

    A part has at most `limit` clips, else LOSH_CLIPS_PER_DEVICE. Gradients add up over the parts.
    The sum is that of the whole step, but for padding where clips differ in size.
    """
    limit = limit or whole_number("LOSH_CLIPS_PER_DEVICE") or len(loaded)
    groups: dict[tuple[int, ...], list[LoadedClip]] = {}
    for clip in loaded:
        # Cached clips have few sizes, and padding would be much of a light head's work.
        size = clip.frames.shape[1:3] if clip.features else ()
        frames, height, width = clip.frames.shape[:3]
        is_pair = len({sample.video for sample in clip.samples}) > 1
        # A pair of whole clips would double the work of a single one by padding.
        key = frames, clip.masks.shape[1], is_pair and width > 2 * height, *size
        groups.setdefault(key, []).append(clip)
    return [[*part] for group in groups.values() for part in batched(group, limit, strict=False)]


def make_batch(
    loaded: list[LoadedClip], device: torch.device, input_format: InputFormat = IMAGENET
) -> Batch:
    """Make a batch of clips with the same numbers of frames T and of annotated frames K.

    The base pipeline's `input_format` says how they are normalised and padded.
    """
    return replace(PaddedClips.of(loaded, input_format).batch(device), loaded=loaded)


def pad_frames(
    frames: list[Tensor], device: torch.device, input_format: InputFormat = IMAGENET
) -> tuple[Tensor, Tensor]:
    """Normalise the frames of clips and pad them to one size.

    uint8 [T, H_i, W_i, 3] per clip -> float [B, T, 3, H, W] and padding [B, T, H, W] (True =
    padding).

    Padding is zero after the normalisation, at the bottom and right. All clips have the same T.
    """
    given = padded_bytes(frames, input_format), torch.tensor([x.shape[1:3] for x in frames])
    pixels, sizes = (copy_to(x, device) for x in given)
    return normalised(pixels, sizes, input_format)
