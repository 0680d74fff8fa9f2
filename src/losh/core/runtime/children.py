"""Run a command whose own processes must not outlive this one."""

import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import psutil

_PATIENCE = 120.0
"""Seconds that a training gets to save its state."""
_CLEANING = 30.0
"""Seconds that the command then gets to clean up."""


def run_with_children(command: list[str]) -> int:
    """Run a command that inherits our open files, and return its exit code.

    At SIGHUP, or a signal whose handler raises SystemExit, all that the command has started gets
    SIGTERM, and is waited for. The command then gets SIGINT: DVC gives the workspace back if it
    is just stashing it, and removes an experiment's copy.
    """
    with _hangup_exits(), subprocess.Popen(command, close_fds=False) as process:
        try:
            return process.wait()
        except KeyboardInterrupt:  # a terminal has sent it to all of them
            with suppress(subprocess.TimeoutExpired):
                process.wait(_PATIENCE)
            raise
        except SystemExit:
            with suppress(psutil.Error, subprocess.TimeoutExpired):
                _end_children(psutil.Process(process.pid))
                process.send_signal(signal.SIGINT)
                process.send_signal(signal.SIGCONT)
                process.wait(_CLEANING)
            raise
        finally:
            try:
                if process.poll() is None:
                    with suppress(psutil.Error):
                        _end_children(psutil.Process(process.pid))
            finally:
                process.kill()


@contextmanager
def _hangup_exits() -> Iterator[None]:
    is_main = threading.current_thread() is threading.main_thread()
    if handles := is_main and signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:  # not under nohup
        signal.signal(signal.SIGHUP, lambda number, _: sys.exit(128 + number))
    try:
        yield
    finally:
        if handles:
            signal.signal(signal.SIGHUP, signal.SIG_DFL)


def _end_children(parent: psutil.Process) -> None:
    """End them, and leave the parent suspended: it might start a stage, or remove one's folder."""
    parent.suspend()
    children = parent.children(recursive=True)
    for stop in (psutil.Process.terminate, psutil.Process.kill):
        for child in children:
            with suppress(psutil.Error):
                stop(child)
        deadline = time.monotonic() + _PATIENCE
        while any(map(_is_alive, children)) and time.monotonic() < deadline:
            time.sleep(0.1)


def _is_alive(process: psutil.Process) -> bool:
    with suppress(psutil.Error):  # in a container, nobody may reap an orphan
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    return False
