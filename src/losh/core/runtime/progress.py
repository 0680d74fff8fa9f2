"""Progress: a bar on a terminal, an occasional line in a log."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar, copy_context
from io import StringIO
from time import monotonic
from typing import Any, TextIO

from tqdm import tqdm

SHORTEST_PAUSE, LONGEST_PAUSE = 30.0, 600.0
"""Seconds between two lines of a log. Within these, the pause is a tenth of the time so far."""
SMALLEST_DOWNLOAD = 5_000_000
"""Bytes from which a download gets a bar."""
Listener = Callable[[float, str], object]
"""Takes the part of a bar that is done, and its title with the time left."""
_LISTENER: ContextVar[Listener | None] = ContextVar("listener", default=None)
_ANNOUNCED: ContextVar[set[str] | None] = ContextVar("announced", default=None)
_IN_A_STAGE = ContextVar("in_a_stage", default=True)


@contextmanager
def listening(listener: Listener) -> Iterator[None]:
    """Also report this thread's bars to a listener, such as a web page."""
    token = _LISTENER.set(listener)
    try:
        yield
    finally:
        _LISTENER.reset(token)


@contextmanager
def announcing() -> Iterator[None]:
    """Print what `say_waiting` is told in this thread, each text once."""
    token = _ANNOUNCED.set(set())
    try:
        yield
    finally:
        _ANNOUNCED.reset(token)


@contextmanager
def without_status() -> Iterator[None]:
    """Run a stage's code for a command or a side result, without its status and finished bars."""
    token = _IN_A_STAGE.set(False)
    try:
        yield
    finally:
        _IN_A_STAGE.reset(token)


def say_status(line: str) -> None:
    """Print what a stage has done, unless this thread is `without_status`."""
    if _IN_A_STAGE.get():
        print(line, flush=True)


class Progress(tqdm):
    """tqdm, with its arguments and methods, that writes whole lines where there is no terminal.

    The last line gives the count and the time; with `leave=False` there is none, so that short
    work writes nothing. That is the default `without_status`. `disable=None` never writes to a log.
    """

    _first: tuple[float, float] | None = None
    """The count and the time when work was first shown as done."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        options.setdefault("leave", _IN_A_STAGE.get())
        stream = options.get("file") or sys.stderr
        # A notebook is no terminal, but redraws a line like one.
        if not stream.isatty() and not type(stream).__module__.startswith("ipykernel"):
            options |= {"file": _Log(stream), "ncols": 0, "dynamic_ncols": False, "position": 0}
        super().__init__(*arguments, **options)

    @property
    def format_dict(self) -> Any:
        """As tqdm's, with the mean rate since the first item, which waits for models to load."""
        values = super().format_dict
        if values["n"] > values.get("initial", 0):
            self._first = self._first or (values["n"], values["elapsed"])
            done, seconds = values["n"] - self._first[0], values["elapsed"] - self._first[1]
            if values["n"] != values["total"]:
                values["rate"] = done / seconds if seconds > 0 else 0  # 0 shows no estimate
        return values

    def display(self, msg: str | None = None, pos: int | None = None) -> Any:
        """Draw the bar, and tell the listener."""
        if (listener := _LISTENER.get()) is not None and self.total:
            form = "{desc}, {remaining} left" if self.format_dict.get("rate") else "{desc}"
            line = self.format_meter(**self.format_dict | {"bar_format": form, "ncols": None})
            listener(self.n / self.total, line)
        return super().display(msg, pos)


@contextmanager
def download_bar(name: str) -> Iterator[Any]:
    """Yield a `tqdm_class` that joins the bars of the hub's client into one line.

    A listener gets that line instead of the terminal. Small downloads print nothing.
    """
    from huggingface_hub import constants

    context, listener, title = copy_context(), _LISTENER.get(), f"downloading {name}"
    bars: list[tqdm] = []
    line: Progress | None = None

    def show() -> None:
        nonlocal line
        # Bytes received and bytes written have a bar each; the first may overstate its total.
        counting = [bar for bar in bars if bar.unit == "B" and bar.total]
        if not counting:
            return
        total = min(bar.total for bar in counting)
        done = min(total, max(bar.n for bar in counting))
        if listener is not None:
            text = f"{title}: {done / 1e6:,.0f} of {total / 1e6:,.0f} MB"
            context.copy().run(listener, done / total, text)  # the client calls from its threads
        elif total >= SMALLEST_DOWNLOAD and not constants.HF_HUB_DISABLE_PROGRESS_BARS:
            if line is None:
                line = Progress(desc=title, total=total, unit="B", unit_scale=True, position=0)
            line.total = total
            line.update(done - line.n)

    class Hidden(tqdm):
        def __init__(self, *arguments: Any, **options: Any) -> None:
            super().__init__(*arguments, **options | {"file": StringIO(), "disable": False})
            bars.append(self)

        def display(self, msg: str | None = None, pos: int | None = None) -> Any:
            show()

    try:
        yield Hidden
    finally:
        for bar in bars:  # the client leaves them open
            bar.close()
        show()
        if line is not None:
            line.close()


def say_waiting(what: str) -> None:
    """Tell the listener, if there is one, of work that has no bar; see also `announcing`."""
    if (announced := _ANNOUNCED.get()) is not None and what not in announced:
        announced.add(what)
        with tqdm.external_write_mode():
            print(f"{what} ...", flush=True)
    if (listener := _LISTENER.get()) is not None:
        listener(0.0, what)


class _Log:
    """A stream that takes each redrawing of a bar, and passes few of them on as lines."""

    def __init__(self, stream: TextIO) -> None:
        self.stream, self.unwritten = stream, ""
        self.start = self.last = monotonic()

    def write(self, text: str) -> None:
        self.unwritten = text.strip() or self.unwritten
        now = monotonic()
        pause = min(max(SHORTEST_PAUSE, (self.last - self.start) / 10), LONGEST_PAUSE)
        is_due = bool(text.strip()) and now - self.last >= pause
        if self.unwritten and (is_due or text == "\n"):  # tqdm ends a finished bar's line
            print(self.unwritten, file=self.stream, flush=True)
            self.unwritten, self.last = "", now

    def flush(self) -> None:
        self.stream.flush()

    def isatty(self) -> bool:
        return False
