"""The one error for a user's mistakes, and how entry points show it."""

import errno
import os
import re
import resource
import shutil
import sys
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

Settings = dict[str, Any]
"""Values of params.yaml by their dotted keys."""
OUT_OF_MEMORY = re.compile(
    "can(no|')t allocate memory|out of memory|insufficient memory|bad_alloc|can't start new thread"
    "|failed to map segment|_ALLOC(ATION)?_FAILED|failed to CUDA (host )?[cm]?alloc",
    re.IGNORECASE,
)
"""How PyTorch, CUDA's libraries, OpenCV and the system say it: they raise no MemoryError."""
_NO_ENGINE = "unable to find an engine"
"""PyTorch says this of a convolution whose workspace did not fit, but for other causes too."""
_NO_PRIMITIVE = re.compile("could not (create|execute) a (primitive|memory)(?! desc)")
"""oneDNN names no cause. Under a limit of the address space, it could not map its kernels."""
_OF_A_GPU = re.compile(f"CUDA|HIP|MPS|cuDNN|cuFFT|{_NO_ENGINE}")
_LOST_WORKER = re.compile(r"DataLoader worker \(pid.*(killed by signal|exited unexpectedly)")
AFTER_A_KILL = (
    "The same command resumes. If the machine ran out of memory, lower LOSH_WORKERS or "
    "LOSH_PROCESSES"
)
_TIMED_OUT = re.compile(r"Timed out waiting \d+ms for (send|recv)|collective operation timeout")
"""How Gloo and NCCL say that a process did not join an exchange."""
AFTER_A_STALL = (
    "The same command resumes. On GPUs, try NCCL_P2P_DISABLE=1; if a step can take so long, raise "
    "LOSH_STALL_LIMIT (docs/cluster.md#when-a-training-stalls)"
)
OPENCV_ADVICE = (
    "Install libgl1 and libglib2.0-0 of your system, or `pip install opencv-python-headless` in "
    "place of opencv-python"
)
LESS_MEMORY = "Lower the frames' size, --chunk (evaluate.chunk), the batch size or LOSH_WORKERS"
NO_ROOM = {errno.ENOSPC: "no space left on device", errno.EDQUOT: "quota exceeded"}
"""The errors of a full disk, and how libraries that raise no OSError quote them."""
DISKS = "docs/cluster.md#network-disks-and-logs"


class UserError(Exception):
    """Something the user can put right: which file or key, what was expected, and what to do.

    Shown as one line without a traceback; the process exits with 1.

    Args:
        fixes: settings of params.yaml that would each remove this fault, the best first. The stage
            check tries them, and prints those that work.
    """

    def __init__(self, what: str, advice: str = "", *fixes: Settings) -> None:
        super().__init__(f"{what.rstrip('.')}. {advice}".strip() if advice else what)
        self.what, self.fixes = what, fixes


class NotFinite(UserError):
    """A network or a metric gave NaN or infinity. No video is at fault, so nothing may skip it."""


def first_line(error: BaseException) -> str:
    """Return an error's text in one line, or its class where it says nothing."""
    text = str(error)
    return text.splitlines()[0] if text else type(error).__name__


def reason(error: BaseException) -> str:
    """Return an error's text in one line, without the path that our message already has."""
    return getattr(error, "strerror", None) or first_line(error)


def some_of(names: Sequence[str], most: int = 3, separator: str = ", ") -> str:
    """List the first names for a message, and count the others: `a, b, c and 2 more`."""
    more = len(names) - most
    rest = f"{separator.strip(', ')} and {more:,} more" if more > 0 else ""
    return separator.join(names[:most]) + rest


def is_out_of_memory(error: BaseException) -> bool:
    """Whether an error of any library says that memory ran out."""
    torch = sys.modules.get("torch")
    if _NO_ENGINE in str(error) and torch and torch.cuda.is_initialized():
        free, total = torch.cuda.mem_get_info()
        return free < total / 10
    if _NO_PRIMITIVE.search(str(error)):
        limits = map(resource.getrlimit, (resource.RLIMIT_AS, resource.RLIMIT_DATA))
        return any(soft != resource.RLIM_INFINITY for soft, _ in limits)
    return isinstance(error, MemoryError) or bool(OUT_OF_MEMORY.search(str(error)))


@contextmanager
def memory_advice(of_gpu: str, of_host: str) -> Iterator[None]:
    """Add to a lack of memory in the block what helps there, as a note that `friendly` shows."""
    try:
        yield
    except Exception as error:
        if is_out_of_memory(error):
            error.add_note(of_gpu if _OF_A_GPU.search(str(error)) else of_host)
        raise


def memory_message(error: BaseException) -> str:
    """Describe a lack of memory in one line, with the advice of `memory_advice`."""
    advice = getattr(error, "__notes__", [LESS_MEMORY])[-1]
    return f"memory ran out ({first_line(error)[:200]}). {advice}; see docs/video_tool/limits.md"


def file_failure(error: OSError) -> str:
    """Describe in one line why the system refused a file."""
    name = error.filename2 or error.filename or "a file"
    return f"{name} cannot be read or written ({reason(error)})"


def failure_line(error: BaseException) -> str | None:
    """Describe a user's mistake, a fault of the machine or a lost process; None for a bug."""
    if isinstance(error, UserError):
        return str(error)
    if isinstance(error, PermissionError) and error.filename:
        return file_failure(error)
    if _LOST_WORKER.match(str(error)):
        return f"a process that loads clips was lost ({first_line(error).strip()}). {AFTER_A_KILL}"
    if _TIMED_OUT.search(str(error)):
        return f"the processes have waited too long for each other. {AFTER_A_STALL}"
    if is_out_of_memory(error):
        return memory_message(error)
    if isinstance(error, ImportError):
        frames = traceback.walk_tb(error.__traceback__)
        if "cv2" in (error.name, *(frame.f_globals.get("__name__") for frame, _ in frames)):
            return f"OpenCV cannot be imported ({first_line(error)}). {OPENCV_ADVICE}"
    return None


def explain_uncaught_errors() -> None:
    """Show an error's `failure_line` also outside of `one_line_errors`, as during imports."""
    usual = sys.excepthook

    def show(kind: type[BaseException], error: BaseException, at: Any) -> None:
        if line := failure_line(error):
            print(f"error: {line}", file=sys.stderr)
        else:
            usual(kind, error, at)

    sys.excepthook = show


def full_disk_error(error: BaseException | None) -> OSError | None:
    """Return the OSError of a full disk that an error is, quotes or came of; else None."""
    quoted = None
    while error is not None:
        if isinstance(error, OSError) and error.errno in NO_ROOM:
            return error
        for number, words in NO_ROOM.items():
            if words in str(error).lower():
                quoted = OSError(number, os.strerror(number))
        error = error.__cause__ or error.__context__
    return quoted


def disk_of(path: Path) -> Path:
    """Return the mount point of the disk that holds a path, or would hold it."""
    path = path.resolve()
    return next(folder for folder in (path, *path.parents) if os.path.ismount(folder))


@contextmanager
def disk_advice(*folders: Path) -> Iterator[None]:
    """Turn a full disk in the block into a UserError that names the disk.

    Args:
        folders: where the block writes. An error without a file is of the fullest one's disk.
    """
    try:
        yield
    except Exception as error:
        full = full_disk_error(error)
        if full is None or (isinstance(error, UserError) and "Make room" in str(error)):
            raise
        file = full.filename2 or full.filename
        disks = map(disk_of, [Path(file)] if file else folders)
        disk = min(disks, key=lambda disk: shutil.disk_usage(disk).free)
        state = "is full" if full.errno == errno.ENOSPC else "has reached your quota"
        raise UserError(
            f"the disk {disk} {state}, so {file or 'a file'} cannot be written",
            f"Make room there ({DISKS}), and run the same command again: finished work is kept",
        ) from None


@contextmanager
def one_line_errors() -> Iterator[None]:
    """Turn an error of the block that has a `failure_line` into that line and exit code 1."""
    try:
        yield
    except Exception as error:
        if (line := failure_line(error)) is None:
            raise
        print(f"error: {line}", file=sys.stderr)
        raise SystemExit(1) from None


def friendly[**P, R](main: Callable[P, R]) -> Callable[P, R]:
    """Decorate an entry point with `one_line_errors`."""
    return one_line_errors()(main)
