"""Lock and clear the folders in scratch/, which several runs may share."""

import contextlib
import fcntl
import os
import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO


def prune(folder: Path, keep: set[str]) -> None:
    """Remove the files of `folder` whose names are not in `keep`: items of earlier inputs."""
    for path in folder.glob("*"):
        if path.name not in keep and path.is_file():
            path.unlink()


def keep_newest(folders: Iterable[Path], count: int) -> None:
    """Remove folders, but for the `count` that changed last and those that a process has locked."""
    changed = {}
    for path in folders:
        with contextlib.suppress(FileNotFoundError):  # another experiment has just removed it
            changed[path] = path.stat().st_mtime_ns
    for path in sorted(changed, key=changed.__getitem__, reverse=True)[count:]:
        with locked(path) as is_free:
            if is_free:
                shutil.rmtree(path, ignore_errors=True)
                _lock_of(path).unlink(missing_ok=True)


@contextlib.contextmanager
def locked(folder: Path, wait: bool = False) -> Iterator[bool]:
    """Lock a folder during the block, or until this process dies; yield whether that worked.

    A POSIX lock belongs to this process alone: forked workers do not keep it. It never works where
    the file system has no locks, so that nothing is removed there.

    Args:
        wait: for another process that has locked it.
    """
    folder.parent.mkdir(parents=True, exist_ok=True)
    for is_last in (False, False, True):
        with _lock_of(folder).open("a") as file:
            is_ours = _lock(file, fcntl.LOCK_NB)
            if wait and is_ours is False:
                print(f"waiting for another process that works in {folder}", flush=True)
                is_ours = _lock(file)
            # Whoever removes a folder removes its lock, which then keeps nobody out.
            if not is_ours or os.fstat(file.fileno()).st_nlink or is_last:
                yield bool(is_ours)
                return


def _lock(file: IO[str], option: int = 0) -> bool | None:
    """Lock a file; return False if another process has, None if the file system has no locks."""
    try:
        fcntl.lockf(file, fcntl.LOCK_EX | option)
    except (BlockingIOError, PermissionError):
        return False
    except OSError:
        return None
    return True


def _lock_of(folder: Path) -> Path:
    # Not in the folder, whose time says when its work last changed.
    return folder.with_name(f".{folder.name}.lock")
