"""A stage's finished videos in scratch/, which a project shares with its experiments' copies."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from losh.core.runtime.files import project_folder, resolve_in_repo
from losh.core.runtime.stage import locked, prune


@contextmanager
def shared_items(folder: Path) -> Iterator[Path]:
    """Make a folder of items and yield it; in an experiment's copy, the project's.

    Runs take turns in it: a later one finds the work done, and none removes what another needs.
    """
    folder = resolve_in_repo(folder)
    with locked(folder, wait=True):
        folder.mkdir(exist_ok=True)
        yield folder


def prune_items(folder: Path, keep: set[str]) -> None:
    """As `prune`, but an experiment's copy removes nothing: the project may need the others."""
    if project_folder() == Path.cwd():
        prune(folder, keep)
