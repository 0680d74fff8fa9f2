"""Independent items worked on at once: by this machine's cores or GPUs, or by a Dask cluster.

All stages that prepare data go through `map_items` or `map_parts`, so that one machine and a
cluster (`LOSH_CLUSTER=tls://scheduler:8786`, docs/cluster.md) run the same functions.
"""

import functools
import multiprocessing
import os
import pickle
import platform
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import CancelledError, ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from importlib.metadata import version
from itertools import batched, chain, cycle, islice
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any

import cv2

from losh.core.runtime.gpus import nvidia_driver
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.layout import PACKAGE, SCRATCH
from losh.core.runtime.machine import (
    asked_device,
    core_count,
    keep_freed_memory,
    limit_threads,
    memory_size,
    pick_device,
    seconds,
    whole_number,
    worker_count,
)
from losh.errors import UserError, first_line

PART_SIZE = 8
"""Most items that a worker takes at once. Fewer are not worth the start of a process (1 to 2 s)."""
MIN_PARTS = 64
"""Cut many items into at least so many parts, so that all workers end at about the same time."""
LIBRARIES = (
    "av",
    "h5py",
    "numpy",
    "pandas",
    "pillow",
    "ptlflow",
    "spacy",
    "torch",
)
"""Packages whose version may change a result."""
LOCAL = ("tcp://127.0.0.1:", "tcp://localhost:", "tcp://[::1]:")
LOCK = threading.Lock()  # the threads of a cluster's worker share its folder


@dataclass(frozen=True)
class WorkerRequirements:
    """What items need of a worker."""

    min_items: int = PART_SIZE
    """Items that are worth the start of a process on this machine."""
    gpu: bool = False
    """One worker per GPU, or LOSH_WORKERS shared out among them; without any, one per core."""
    memory: float = 0.0
    """GB per process: limits the number of processes, but not below one per GPU."""


def map_items[Item, Result](
    work: Callable[[Item], Result],
    items: Sequence[Item],
    requirements: WorkerRequirements | None = None,
) -> AbstractContextManager[Iterator[Result]]:
    """As `map_parts`, for a `work` that takes one item."""
    return map_parts(partial(_one_by_one, work), items, requirements)


def _one_by_one[Item, Result](work: Callable[[Item], Result], part: Sequence[Item]) -> list[Result]:
    return [work(item) for item in part]


@contextmanager
def map_parts[Item, Result](
    work: Callable[[Sequence[Item]], Sequence[Result]],
    items: Sequence[Item],
    requirements: WorkerRequirements | None = None,
) -> Iterator[Iterator[Result]]:
    """Yield an iterator of the results of `work` on parts of the items, in order.

    A cluster begins a lost worker's items again, so `work` must write files atomically under names
    that the item decides. Items that no worker has begun when the block ends are dropped.

    Args:
        work: a module's function, or a `functools.partial` of one, that returns one result per
            item. Workers import it.
    """
    if not items:
        yield iter(())
        return
    size = max(1, min(PART_SIZE, len(items) // MIN_PARTS))
    parts = [*map(list, batched(items, size, strict=False))]
    address = os.environ.get("LOSH_CLUSTER", "").strip()
    needs = requirements or WorkerRequirements()
    with _on_cluster(address, needs) if address else _on_machine(len(items), needs) as map_:
        yield chain.from_iterable(map_(work, parts))


@contextmanager
def _on_machine(items: int, needs: WorkerRequirements) -> Iterator[Callable[..., Iterable]]:
    """Yield the `map` of a pool of processes, or for few items Python's own."""
    gpus = _visible_gpus() if needs.gpu else []
    limit = items // needs.min_items
    if needs.memory:
        limit = min(limit, int(memory_size() / 1e9 / needs.memory))
    if gpus:  # only the user knows whether several processes fit into a GPU's memory
        asked = whole_number("LOSH_WORKERS", least=0) is not None
        limit = max(len(gpus), limit) if asked else len(gpus)
    workers = worker_count(min(items, limit))
    # A pool takes no work once the main thread has ended.
    if workers == 1 or not threading.main_thread().is_alive():
        yield map  # it works on an item when its result is asked for
        return
    # Not fork: a child would wait forever for threads of OpenCV or torch that it does not have.
    context = multiprocessing.get_context("spawn")
    free_gpus = context.SimpleQueue()
    for gpu in islice(cycle(gpus), workers):
        free_gpus.put(gpu)
    arguments = (free_gpus if gpus else None, max(1, core_count() // workers))
    with ProcessPoolExecutor(workers, context, _begin_worker, arguments) as processes:
        try:
            yield processes.map
        except BrokenProcessPool:
            raise UserError(
                "a worker process was killed, probably for lack of memory",
                f"Set LOSH_WORKERS below {workers}; finished work is kept",
            ) from None
        finally:
            processes.shutdown(cancel_futures=True)


def _visible_gpus() -> list[str]:
    """Return the visible GPUs, as CUDA_VISIBLE_DEVICES names them."""
    device = pick_device().type if "torch" in sys.modules or _may_have_gpu() else "cpu"
    if device != "cuda":
        return ["0"] if device == "mps" else []
    import torch

    count = torch.cuda.device_count()
    visible = os.environ.get("CUDA_VISIBLE_DEVICES", "").strip()
    return (visible.split(",") if visible else [str(i) for i in range(count)])[:count]


def _may_have_gpu() -> bool:
    """Whether it is worth the seconds of importing torch to ask for GPUs."""
    if asked := asked_device():
        return asked != "cpu"
    # The devices of NVIDIA's and AMD's drivers, and of WSL. nvidia-smi may not be installed.
    devices = (Path("/dev").glob(name) for name in ("nvidia*", "nvhost*", "nvgpu", "kfd", "dxg"))
    return any(chain.from_iterable(devices)) or bool(nvidia_driver())


def _begin_worker(free_gpus: Any, threads: int) -> None:
    threading.Thread(target=_end_with_parent, daemon=True).start()
    keep_freed_memory()
    cv2.setNumThreads(1)
    limit_threads(threads)
    if free_gpus is not None:
        os.environ["CUDA_VISIBLE_DEVICES"] = free_gpus.get()


def _end_with_parent() -> None:
    """End this worker when its parent is killed; it would wait for work for ever."""
    parent = multiprocessing.parent_process()
    if parent is not None:
        parent.join()
        os._exit(1)


@contextmanager
def _on_cluster(address: str, needs: WorkerRequirements) -> Iterator[Callable[..., Iterable]]:
    """Yield the `map` of a Dask cluster; for a GPU that of the workers with a resource GPU, if any.

    Raises:
        UserError: nobody answers, the cluster is lost, or the address is open to other machines.
    """
    unencrypted = os.environ.get("LOSH_CLUSTER_UNENCRYPTED") == "1" and address.startswith("tcp://")
    if not (unencrypted or address.startswith(("tls://", *LOCAL))):
        raise UserError(
            f"LOSH_CLUSTER is {address!r}: anyone in its network could run code as you",
            "Give tls://HOST:8786 (docs/cluster.md), or set LOSH_CLUSTER_UNENCRYPTED=1",
        )
    try:
        from distributed import Client, KilledWorker
    except ModuleNotFoundError:
        raise UserError("Dask is not installed", "Run `pip install distributed`") from None
    wait = max(1.0, seconds("LOSH_CLUSTER_WAIT", 60.0))
    try:
        client = Client(address, timeout=wait, set_as_default=False)
        client.wait_for_workers(1, timeout=wait)
    except (OSError, TimeoutError, ValueError, TypeError) as error:
        what = f"no scheduler with a worker answers at LOSH_CLUSTER={address} ({first_line(error)})"
        raise UserError(what, "docs/cluster.md says how to start a cluster") from None
    workers = client.scheduler_info(n_workers=-1)["workers"].values()
    on_gpus = needs.gpu and any(worker["resources"].get("GPU", 0) >= 1 for worker in workers)
    SCRATCH.mkdir(exist_ok=True)
    with client, NamedTemporaryFile(dir=SCRATCH.resolve(), prefix=".cluster-") as token:
        run = partial(run_on_worker, Path.cwd(), Path(token.name), _versions(), _variables())
        resources = {"GPU": 1} if on_gpus else None

        def map_[Item, Result](
            work: Callable[[Item], Result], parts: Sequence[Item]
        ) -> Iterator[Result]:
            # As bytes: a worker imports nothing of ours before it has compared its code.
            task = partial(run, pickle.dumps(work))
            futures = client.map(task, parts, pure=False, resources=resources)
            return (future.result() for future in futures)

        try:
            yield map_
        except (KilledWorker, CancelledError) as error:
            what = f"the cluster {address} lost a task ({first_line(error)})"
            raise UserError(what, "See its workers' logs; the same command resumes") from None


def run_on_worker(
    folder: Path,
    token: Path,
    versions: dict[str, str],
    variables: dict[str, str],
    work: bytes,
    part: Any,
) -> Any:
    """Run a pickled function on a part in a cluster's worker, as its stage would.

    Args:
        folder: where the stage runs.
        token: a file that the stage has made there.
        versions, variables: the stage's.

    Raises:
        UserError: the worker does not see the stage's folder, or has other code or libraries.
    """
    with LOCK:
        if not token.is_file():
            what = f"a worker on {platform.node()} does not see {folder} as this stage does"
            raise UserError(what, "Keep the repository on a disk that all machines share")
        different = dict(_versions().items() - versions.items())
        if different:
            what = f"a worker on {platform.node()} has other code or libraries: {different}"
            raise UserError(what, "Start it with this repository's code and locked libraries")
        for name in _variables():
            del os.environ[name]
        os.environ.update(variables)
        os.chdir(folder)
        return pickle.loads(work)(part)


def _variables() -> dict[str, str]:
    # Without LOSH_CLUSTER: a worker must not ask for a cluster itself.
    names = [n for n in os.environ if n.startswith("LOSH_") and not n.startswith("LOSH_CLUSTER")]
    return {name: os.environ[name] for name in names}


@functools.cache
def _versions() -> dict[str, str]:
    own = {"code": content_digest(PACKAGE)[:16], "Python": platform.python_version()}
    own["OpenCV"] = cv2.__version__  # of two packages
    return own | {name: version(name) for name in LIBRARIES}
