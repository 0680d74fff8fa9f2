"""Ctrl-C ends a stage with one line, in all its processes and already during its imports."""

import os
import signal
import sys
from typing import Any

LINE = "stopped by Ctrl-C; finished work is kept, and the same command goes on"


class Stopped(SystemExit):
    """Ctrl-C. Unlike a KeyboardInterrupt, neither Python nor multiprocessing prints it."""

    def __init__(self) -> None:
        super().__init__(128 + signal.SIGINT)


def handle_ctrl_c() -> None:
    """From now on let Ctrl-C print LINE and raise `Stopped`; a second one kills the process."""
    # A worker imports the stage's script too.
    main = None if "--multiprocessing-fork" in sys.orig_argv else os.getpid()

    def stop(*_: object) -> None:
        is_main = os.getpid() == main
        # A worker gets the signal twice where its parent passes it on.
        signal.signal(signal.SIGINT, signal.SIG_DFL if is_main else signal.SIG_IGN)
        # An interrupted import of a library may end in an error of any kind.
        sys.excepthook, sys.unraisablehook = lambda *_: None, _end_if_swallowed
        if is_main:
            say_stopped()
        raise Stopped

    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:  # a background job has none
        signal.signal(signal.SIGINT, stop)


def say_stopped() -> None:
    """Print LINE below a progress bar; of torchrun's processes, only the first does."""
    if os.environ.get("RANK", "0") == "0":
        os.write(2, f"\n{LINE}\n".encode())  # print may be what was interrupted


def _end_if_swallowed(unraisable: Any) -> None:
    """Python drops an exception in a finaliser, and the stage would go on."""
    if isinstance(unraisable.exc_value, Stopped):
        os._exit(128 + signal.SIGINT)
