"""Run a command whose own processes must not outlive this one."""

import signal
import subprocess
import threading
import time
from contextlib import suppress
from typing import Any

import psutil

from losh.core.runtime.stopping import exit_by_signal, handling

_PATIENCE = 120.0
"""Seconds that a training gets to save its state."""
_CLEANING = 30.0
"""Seconds that the command then gets to clean up."""


def run_with_children(command: list[str], **options: Any) -> int:
    """Run a command that inherits our open files, and return its exit code.

    At SIGHUP, or a signal whose handler raises SystemExit, all that the command has started gets
    SIGTERM, and is waited for. The command then gets SIGINT: DVC gives the workspace back if it
    is just stashing it, and removes an experiment's copy.

    Args:
        options: of `subprocess.Popen`.
    """
    is_main = threading.current_thread() is threading.main_thread()
    is_free = signal.getsignal(signal.SIGHUP) == signal.SIG_DFL  # not under nohup
    hangup = [signal.SIGHUP] if is_main and is_free else []
    with (
        handling(hangup, exit_by_signal),
        subprocess.Popen(command, close_fds=False, **options) as process,
    ):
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
