"""Time a piece of work, as if nothing of it had been reused."""

from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from time import perf_counter
from typing import Self

_RUNNING: ContextVar["Stopwatch | None"] = ContextVar("stopwatch", default=None)


class Stopwatch:
    """Sums the `seconds` of its `with` blocks, and those that `add_reused` reports in them."""

    seconds = 0.0

    def __enter__(self) -> Self:
        self._start, self._token = perf_counter(), _RUNNING.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        self.seconds += perf_counter() - self._start
        _RUNNING.reset(self._token)

    def timing[T](self, items: Iterable[T]) -> Iterator[T]:
        """Yield items, and time only their making."""
        rest = iter(items)
        while True:
            with self:
                try:
                    item = next(rest)
                except StopIteration:
                    return
            yield item

    def lap(self) -> float:
        """Return the seconds so far, and start again from 0."""
        seconds, self.seconds = self.seconds, 0.0
        return seconds


def add_reused(seconds: float) -> None:
    """Charge the running stopwatch, if any, with the time that reused work once took."""
    if watch := _RUNNING.get():
        watch.seconds += seconds
