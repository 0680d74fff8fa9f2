"""Threads that finish what the method has computed, while it goes on."""

from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Self

from losh.core.runtime.threads import begin


class WriteBehind:
    """Runs jobs in threads, and gives their results and errors back in order.

    Jobs begin in order too, so one may wait for an earlier one. The end of its `with` block drops
    the jobs that have not begun.
    """

    def __init__(self, threads: int) -> None:
        self._pool, self._most = ThreadPoolExecutor(threads, "write-behind"), 2 * threads
        self._jobs = deque[tuple[Future[Any], bool]]()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._pool.shutdown(cancel_futures=True)

    def submit[T](self, job: Callable[..., T], *inputs: Any, is_result: bool = False) -> Future[T]:
        """Start a job. Unless `is_result`, `results` gives only its error."""
        future = begin(self._pool, job, *inputs)
        self._jobs.append((future, is_result))
        return future

    def results(self, wait: bool = False) -> Iterator[Any]:
        """Yield the results that are ready; wait for all, or while too many jobs are open.

        A job that has failed stays the first, so no later result follows its error.
        """
        while self._jobs and (wait or len(self._jobs) > self._most or self._jobs[0][0].done()):
            result = self._jobs[0][0].result()
            if self._jobs.popleft()[1]:
                yield result
