"""Ctrl-C ends a stage with one line, already during its imports; a training first saves."""

import os
import signal
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any, NoReturn

LINE = "stopped by Ctrl-C; finished work is kept, and the same command goes on"
KILLED = "stopped without saving; the same command resumes from the last save"
SIGNALS = (signal.SIGTERM, signal.SIGINT)
_SAME_REQUEST = 1.0
"""Seconds within which signals count as one: `timeout` signals a process, and then its group."""


class Stopped(SystemExit):
    """Ctrl-C. Unlike a KeyboardInterrupt, neither Python nor multiprocessing prints it."""

    def __init__(self) -> None:
        super().__init__(128 + signal.SIGINT)


class StopRequest:
    """Notes SIGTERM and Ctrl-C, so that work can end at a place of its choice."""

    signal = 0
    """The first signal's number, 0 until there is one."""
    is_repeated = False
    _since: float | None = None

    @property
    def age(self) -> float:
        """Seconds since the first signal; 0 without one."""
        return 0.0 if self._since is None else time.monotonic() - self._since

    def note(self, number: int) -> None:
        """Count a signal."""
        self.is_repeated = self.age > _SAME_REQUEST
        if self._since is None:
            self.signal, self._since = number, time.monotonic()

    def noted(self) -> AbstractContextManager[None]:
        """Note signals during the block. A second one ends a process that has no launcher."""

        def note(number: int, _: object) -> None:
            self.note(number)
            if self.is_repeated and "RANK" not in os.environ:
                os.write(2, f"\n{KILLED}\n".encode())
                raise SystemExit(128 + self.signal)

        return handling(SIGNALS, note)


@contextmanager
def handling(numbers: Iterable[int], handler: Callable[[int, Any], object]) -> Iterator[None]:
    """Give these signals a handler during the block."""
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, earlier)


def exit_by_signal(number: int, _: object) -> NoReturn:
    """Handle a signal by a SystemExit, so that nothing half-written stays."""
    raise SystemExit(128 + number)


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
