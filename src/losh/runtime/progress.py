"""Progress: a bar on a terminal, an occasional line in a log."""

import sys
from time import monotonic
from typing import Any, TextIO

from tqdm import tqdm

SHORTEST_PAUSE, LONGEST_PAUSE = 30.0, 600.0
"""Seconds between two lines of a log. Within these, the pause is a tenth of the time so far."""


class Progress(tqdm):
    """tqdm, with its arguments and methods, that writes whole lines where there is no terminal.

    The last line gives the count and the time; with `leave=False` there is none, so that short
    work writes nothing. `disable=None` never writes to a log.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        stream = options.get("file") or sys.stderr
        # A notebook is no terminal, but redraws a line like one.
        if not stream.isatty() and not type(stream).__module__.startswith("ipykernel"):
            options |= {"file": _Log(stream), "ncols": 0, "dynamic_ncols": False, "position": 0}
        super().__init__(*arguments, **options)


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
