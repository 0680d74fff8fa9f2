"""Mark reads of files that are no input of a stage; see `losh.core.reuse.loaded_files`."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

is_paused = ContextVar("is_paused", default=False)


@contextmanager
def unrecorded() -> Iterator[None]:
    """Leave out what this thread reads in the block, which only digests files or draws."""
    token = is_paused.set(True)
    try:
        yield
    finally:
        is_paused.reset(token)
