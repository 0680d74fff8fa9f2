"""Work in threads beside the one that feeds a GPU, with bounded queues."""

from collections import deque
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Self


def mapped[T, R](work: Callable[[T], R], items: Iterable[T], threads: int) -> Generator[R]:
    """Yield the work's results and raise its errors in order; under two threads, start none."""
    if threads < 2:
        yield from map(work, items)
        return
    pool, begun = ThreadPoolExecutor(threads, "mapped"), deque[Future[R]]()
    try:
        for item in items:
            begun.append(begin(pool, work, item))
            if len(begun) > 2 * threads:
                yield begun.popleft().result()
        while begun:
            yield begun.popleft().result()
    finally:
        pool.shutdown(cancel_futures=True)


class WorkBehind:
    """Does jobs in their order in one thread. None follows one that has failed.

    The `with` block ends after the last job, also at an error or a signal, so that finished work
    is kept. A job's error is raised by a later `add`, and at the end.

    Args:
        most: open jobs, above which `add` waits; 0: it does each job itself.
    """

    def __init__(self, most: int) -> None:
        self._most, self._pool = most, ThreadPoolExecutor(1, "behind")
        self._open = deque[Future[Any]]()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._pool.shutdown()
        if self._open and kind is None:
            self._open[-1].result()

    def add(self, job: Callable[..., object], *inputs: Any) -> None:
        """Have `job(*inputs)` done after all earlier ones."""

        def after(earlier: Future[Any] | None) -> None:
            if earlier:
                earlier.result()
            job(*inputs)

        if not self._most:
            return after(None)
        self._open.append(begin(self._pool, after, self._open[-1] if self._open else None))
        while self._open and (len(self._open) > self._most or self._open[0].done()):
            self._open[0].result()
            self._open.popleft()


def begin[R](pool: ThreadPoolExecutor, work: Callable[..., R], *inputs: Any) -> Future[R]:
    """Give work to a pool, or do it now where that is no longer possible."""
    try:
        return pool.submit(work, *inputs)
    except RuntimeError:  # a pool takes no work once the main thread has ended
        (done := Future[R]()).set_result(work(*inputs))
        return done
