"""Lock and clear the folders in scratch/, which several runs may share."""

import contextlib
import glob
import shutil
from collections.abc import Iterable, Iterator
from itertools import accumulate
from pathlib import Path

from filelock import FileLock, Timeout


def prune(folder: Path, keep: set[str]) -> None:
    """Remove the files of `folder` whose names are not in `keep`: items of earlier inputs."""
    for path in folder.glob("*"):
        if path.name not in keep and path.is_file():
            path.unlink()


def keep_newest(folders: Iterable[Path], count: int, most: int = 0, size: float = 0) -> None:
    """Remove folders, but for the `count` that changed last and those that a process has locked.

    Args:
        most: up to so many stay, as far as they fit into `size` bytes.
    """
    changed = {}
    for path in folders:
        with contextlib.suppress(FileNotFoundError):  # another experiment has just removed it
            changed[path] = path.stat().st_mtime_ns
    newest = sorted(changed, key=changed.__getitem__, reverse=True)
    fitting = sum(total <= size for total in accumulate(map(size_of, newest[:most])))
    for path in newest[max(count, fitting) :]:
        with locked(path) as is_free:
            if is_free:
                shutil.rmtree(path, ignore_errors=True)
                for record in path.parent.glob(f".{glob.escape(path.name)}.*"):  # with the lock
                    record.unlink(missing_ok=True)


def size_of(folder: Path) -> int:
    """Return the bytes of the files below a folder; 0 if another run removes one meanwhile."""
    with contextlib.suppress(OSError):
        files = (path.lstat() for path in folder.rglob("*") if not path.is_dir())
        return sum({status.st_ino: status.st_size for status in files}.values())
    return 0


@contextlib.contextmanager
def locked(folder: Path, wait: bool = False) -> Iterator[bool]:
    """Lock a folder during the block, or until this process dies; yield whether that worked.

    Forked workers do not keep the lock, and its holder may take it again. It never works where the
    file system has no locks, so that nothing is removed there.

    Args:
        wait: for another process that has locked it.
    """
    folder.parent.mkdir(parents=True, exist_ok=True)
    # Not in the folder, whose time says when its work last changed.
    file = folder.with_name(f".{folder.name}.lock")
    lock = FileLock(file.absolute(), is_singleton=True, fallback_to_soft=False)
    with contextlib.ExitStack() as held:
        with contextlib.suppress(OSError):
            try:
                held.enter_context(lock.acquire(blocking=False))
            except Timeout:
                if wait:
                    print(f"waiting for another process that works in {folder}", flush=True)
                    held.enter_context(lock.acquire())
        yield lock.is_locked
