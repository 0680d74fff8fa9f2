"""Items for the workers of the tests, which import them from here."""

import os
import signal
import time
from pathlib import Path

from losh.core.runtime.files import atomic_write


def squared(log: Path, item: int) -> int:
    """Log which process begins the item, write a file, and return the item's square.

    Items above 2 wait for the file `go` in `log`.
    """
    with (log / f"begun.{item}").open("a") as file:
        file.write(f"{os.getpid()}\n")
    while not (log / "go").exists() and item > 2:
        time.sleep(0.02)
    with atomic_write(Path(f"{item}.txt")) as part:
        part.write_text(os.environ["LOSH_PROBE"])
    return item * item


def visible_gpu(log: Path, workers: int, item: int) -> tuple[int, str]:
    """Return this process and its GPU, once so many workers have begun."""
    (log / str(os.getpid())).touch()
    wait_for(lambda: len(list(log.iterdir())) >= workers)
    return os.getpid(), os.environ["CUDA_VISIBLE_DEVICES"]


def end_at_once(item: int) -> None:
    """End this process as the kernel does for lack of memory."""
    os.kill(os.getpid(), signal.SIGKILL)


def wait_for(condition: object) -> None:
    """Return when `condition()` is true; fail after a minute."""
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)
