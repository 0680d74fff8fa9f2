"""What the machine offers: cores, devices, memory; and the variables that limit it.

Read from the machine and the environment, never from params.yaml.
"""

import ctypes
import functools
import math
import multiprocessing
import os
import re
import subprocess
import sys
from typing import TYPE_CHECKING

from losh.core.runtime.cgroups import core_quota, memory_quota
from losh.core.runtime.gpus import driver_problem, kernel_problem, nvidia_driver
from losh.core.runtime.notes import follows_check
from losh.errors import OPENCV_ADVICE, UserError

if TYPE_CHECKING:
    import torch

# M_MMAP_MAX, M_TRIM_THRESHOLD and M_TOP_PAD of glibc's malloc.h, with their values.
KEEP_MEMORY = {-4: 0, -1: 2**31 - 1, -2: 64 * 2**20}
# M_MMAP_MAX and M_MMAP_THRESHOLD: blocks of 32 MB and more are mapped one by one.
_RETURN_MEMORY = {-4: 65536, -3: 32 * 2**20}
_DEFAULT_THREADS = "LOSH_DEFAULT_THREADS"
"""Tells a child process that OMP_NUM_THREADS is our choice, and not the user's."""


def core_count() -> int:
    """Count the cores that this process may use, by its affinity and its container's quota."""
    return math.ceil(min(os.process_cpu_count() or 1, core_quota()))


def memory_size() -> int:
    """Return the bytes of the machine's memory, or the container's or job's limit; without swap."""
    return int(min(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), memory_quota()))


def limit_threads(count: int) -> None:
    """Set the threads of torch, which reads them on import, unless the user has set them."""
    if os.environ.get("OMP_NUM_THREADS") in (None, os.environ.get(_DEFAULT_THREADS)):
        os.environ["OMP_NUM_THREADS"] = os.environ[_DEFAULT_THREADS] = str(max(1, count))


def opencv_problem() -> str | None:
    """Return why OpenCV cannot be imported, with both ways out; None if it can."""
    command = [sys.executable, "-c", "import cv2"]
    done = subprocess.run(command, capture_output=True, text=True)
    if not done.returncode:
        return None
    return f"cannot be imported ({done.stderr.strip().splitlines()[-1]}). {OPENCV_ADVICE}"


def worker_count(items: int) -> int:
    """Return how many processes work on `items` independent items, this one included.

    LOSH_WORKERS (0 and 1 are the same here), else one per core.
    """
    limit = whole_number("LOSH_WORKERS", least=0)
    return max(1, min(core_count() if limit is None else limit, items))


def asked_device() -> str:
    """Return LOSH_DEVICE in lower case; empty if it is unset."""
    return os.environ.get("LOSH_DEVICE", "").strip().lower()


def pick_device(local_rank: int = 0) -> "torch.device":
    """Return what LOSH_DEVICE names (cpu, mps), else this process's CUDA device, else the CPU.

    Warns once where the machine has a GPU that torch does not find.

    Raises:
        UserError: there is no MPS, or torch has no kernels for the GPU.
    """
    import torch  # takes seconds: stages that need no tensors do without

    asked = asked_device()
    if asked == "mps" and not torch.backends.mps.is_available():
        raise UserError("LOSH_DEVICE is mps, but torch finds no Apple GPU", "Unset it")
    if asked in ("cpu", "mps"):
        return torch.device(asked)
    if not torch.cuda.is_available():
        _warn_of_driver()
        return torch.device("cpu")
    if problem := kernel_problem(local_rank):
        raise UserError(problem)
    return torch.device("cuda", local_rank)


@functools.cache
def _warn_of_driver() -> None:
    is_first = multiprocessing.parent_process() is None and not follows_check()
    if is_first and (problem := driver_problem()):
        print(f"warning: the CPU is used: {problem}", file=sys.stderr)


def check_device() -> None:
    """Warn and raise as `pick_device` would in later stages; without a GPU, import no torch."""
    asked = asked_device()
    if asked == "cpu" or not (asked == "mps" or nvidia_driver()):
        return
    import torch

    pick_device()
    for gpu in range(torch.cuda.device_count())[1 : whole_number("LOSH_PROCESSES")]:
        pick_device(gpu)


def loader_workers(device: "torch.device") -> int:
    """Return how many processes load samples for one training or evaluating process.

    LOSH_WORKERS, else up to 8 with a GPU. On a CPU 1, or 0 where several processes share the cores.
    """
    workers = whole_number("LOSH_WORKERS", least=0)
    if workers is not None:
        return workers
    processes = int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    if device.type == "cuda":
        return min(8, max(1, core_count() // processes - 1))
    return int(processes == 1)


def keep_freed_memory() -> None:
    """Make glibc keep freed memory for the next tensors of this process.

    By default glibc returns large blocks to the system, and each page of the next tensor is faulted
    in anew: about 15 % of a training step on a CPU, more than half of optical flow. Settings in the
    environment (`MALLOC_...`, `GLIBC_TUNABLES`) come first.
    """
    _set_malloc(KEEP_MEMORY)


def return_freed_memory() -> None:
    """Undo `keep_freed_memory` for large tensors, whose gaps can add half to a step's memory."""
    _set_malloc(_RETURN_MEMORY)


def _set_malloc(settings: dict[int, int]) -> None:
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)  # other libraries have none
    if mallopt and not any(name.startswith(("MALLOC_", "GLIBC_TUN")) for name in os.environ):
        for setting, value in settings.items():
            mallopt(setting, value)


def is_restarted() -> bool:
    """Whether Slurm, torchrun or `launch` has started this work again, and not the user."""
    counts = (f"{starter}_RESTART_COUNT" for starter in ("SLURM", "TORCHELASTIC", "LOSH"))
    return any(whole_number(name, least=0) for name in counts)


def check_numbers() -> None:
    """Raise a UserError if a variable that must hold a number does not."""
    for name in ("LOSH_PROCESSES", "LOSH_CLIPS_PER_DEVICE"):
        whole_number(name)
    whole_number("LOSH_WORKERS", least=0)
    for name in ("LOSH_SAVE_EVERY", "LOSH_CLUSTER_WAIT", "LOSH_STALL_LIMIT"):
        seconds(name, 0.0)


def whole_number(name: str, least: int = 1) -> int | None:
    """Return the whole number in a variable, or None if it is unset or empty.

    Raises:
        UserError: it is not a whole number, or less than `least`.
    """
    text = os.environ.get(name, "").strip()
    if not text:
        return None
    if not re.fullmatch("[0-9]{1,9}", text) or int(text) < least:
        raise UserError(f"{name} is {text!r}", f"Give a whole number of at least {least}")
    return int(text)


def seconds(name: str, default: float) -> float:
    """Return the seconds in a variable, or `default` if it is unset or empty.

    Raises:
        UserError: it is not a decimal number of at least 0.
    """
    text = os.environ.get(name, "").strip()
    if text and not re.fullmatch(r"[0-9]{0,9}\.?[0-9]{1,9}", text):
        raise UserError(f"{name} is {text!r}", "Give a number of seconds, 0 or more")
    return float(text or default)
