"""Run a command whose own processes must not outlive this one."""

import subprocess
import time
from contextlib import suppress

import psutil

_PATIENCE = 120.0
"""Seconds that a training gets to save its state."""


def run_with_children(command: list[str]) -> int:
    """Run a command that inherits our open files, and return its exit code.

    If a signal's handler raises SystemExit meanwhile, all that the command has started gets
    SIGTERM, and is waited for. Ctrl-C needs no help: a terminal sends it to all of them.
    """
    with subprocess.Popen(command, close_fds=False) as process:
        try:
            return process.wait()
        except SystemExit:
            with suppress(psutil.Error):
                _end(psutil.Process(process.pid))
            raise
        finally:
            process.kill()


def _end(parent: psutil.Process) -> None:
    parent.suspend()  # or it might start its next stage
    children = parent.children(recursive=True)
    parent.kill()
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
