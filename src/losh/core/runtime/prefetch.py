"""Make an iterator's next items ready in a thread."""

from collections import deque
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any


def read_ahead[Item](items: Iterable[Item], size: int, wait: bool = True) -> Generator[Item]:
    """Yield the items in order while a thread makes up to `size` of them ready.

    Errors of the items are raised here. Closing the generator ends the thread.

    Args:
        wait: whether closing waits for the item that is being made.
    """
    iterator, end = iter(items), object()
    thread, is_refused = ThreadPoolExecutor(1, "read-ahead"), False

    def ask() -> Callable[[], Any]:
        nonlocal is_refused
        if not is_refused:
            try:
                return thread.submit(next, iterator, end).result
            except RuntimeError:  # a pool takes no work once the main thread has ended
                is_refused = True
        return partial(next, iterator, end)

    try:
        ready = deque(ask() for _ in range(size))
        while (item := ready.popleft()()) is not end:
            ready.append(ask())
            yield item
    finally:
        thread.shutdown(wait, cancel_futures=True)
