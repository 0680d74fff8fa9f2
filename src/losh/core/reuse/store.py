"""The folders of finished `items` in scratch/: who works in one, and when its items are removed.

A project shares them with its experiments' copies.
"""

import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from losh.core.reuse.cache_key import must_recompute
from losh.core.reuse.dvc_files import cached_file, md5_of
from losh.core.reuse.items import item_md5, read_item, row_of, write_item
from losh.core.runtime.files import exists, is_dir, project_folder, resolve_in_repo
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.locks import locked, prune
from losh.errors import UserError, full_disk_error

FOLDERS = (
    *("download/*/", "extract_frames/*/", "compute_flow/*/", "compute_features/*/*/"),
    *("find_candidates/*/", "evaluate/scored/*/"),
)
"""Those of `shared_items`, below scratch/."""
Users = dict[str, list[str]]
"""Item -> DVC's hash of the output's file that holds it, and the copy that last made that output.
The copy is empty once the project itself has."""


def item_folders() -> list[Path]:
    """Return all of the project's `FOLDERS`."""
    return sorted(x for pattern in FOLDERS for x in (project_folder() / SCRATCH).glob(pattern))


@contextmanager
def shared_items(folder: Path) -> Iterator[Path]:
    """Make a folder of items and yield it; in an experiment's copy, the project's.

    Runs take turns in it: a later one finds the work done, and none removes what another needs.

    Raises:
        UserError: the block has to write there, and may not.
    """
    folder = resolve_in_repo(folder)
    try:
        with locked(folder, wait=True):
            folder.mkdir(exist_ok=True)
            if must_recompute():
                prune(folder, keep=set())
                _users_file(folder).unlink(missing_ok=True)
            # A copy does not finish what the project has begun.
            finishes = not (_copy() and _stop_mark(folder).exists())
            with suppress(OSError):  # reading may be enough
                os.utime(folder)
                _stop_mark(folder).touch()
            yield folder
            if finishes:
                with suppress(OSError):
                    _stop_mark(folder).unlink()
    except OSError as error:
        path, above = Path(str(error.filename)).absolute(), folder.absolute().parent
        if full_disk_error(error) or not (above in path.parents or above.is_relative_to(path)):
            raise
        what = f"{folder} cannot be written ({error.strerror})"
        raise UserError(what, "Check its permissions; finished work is kept") from None


def note_output(folder: Path, items: Iterable[Path], merged_into: Path | None = None) -> None:
    """Record that the running stage's output holds these items.

    Args:
        merged_into: the output's file that has them all. By default each is such a file.
    """
    before, copy = _users(folder), _copy()
    users, md5 = dict(before), merged_into and md5_of(merged_into)
    for item in items:
        known = before.get(item.name)
        if not (copy and known and not known[1]):
            users[item.name] = [md5 or (known[0] if known else item_md5(item)), copy]
    _write_users(folder, users, before)


def prune_items(folder: Path, keep: Iterable[Path]) -> None:
    """Remove all other items, but not in an experiment's copy: the project may need them."""
    if not _copy():
        remove_files(folder, _besides(folder, {item.name for item in keep}))


def remove_files(folder: Path, files: Collection[Path]) -> None:
    """Remove files of a folder, which the caller has locked, and their entries in its record."""
    for file in files:
        file.unlink(missing_ok=True)
    before, names = _users(folder), {file.name for file in files}
    _write_users(folder, {name: x for name, x in before.items() if name not in names}, before)


def release_items(folder: Path) -> None:
    """Let the items of ended experiments take no room besides DVC's cache, unless a run is there.

    One that `dvc gc` has taken from the cache is removed. One that DVC has copied becomes a link.
    """
    with suppress(OSError), locked(folder) as is_free:
        gone = list[Path]()
        for name, (md5, copy) in _users(folder).items() if is_free else ():
            if not copy or is_dir(Path(copy)):
                continue
            item, cached = folder / name, cached_file(md5)
            if not (exists(cached) and exists(item)):
                gone += item, row_of(item)
            elif cached.stat().st_size == item.stat().st_size and not cached.samefile(item):
                with suppress(OSError):  # another disk, or no hard links
                    (part := folder / ".part-link").unlink(missing_ok=True)
                    part.hardlink_to(cached)
                    part.replace(item)
        if gone:
            remove_files(folder, gone)


def unheld_files(folder: Path, outputs: set[tuple[int, int]], leaving: set[str]) -> list[Path]:
    """Return the files of the items that no output, no file of DVC's cache and no stopped run has.

    Args:
        outputs: the device and inode of each file of the stages' outputs.
        leaving: hashes that count as removed from the cache.
    """
    users, is_stopped = _users(folder), _stop_mark(folder).exists()
    rows = {row_of(folder / name) for name in users}

    def is_held(file: Path) -> bool:
        if ((status := file.stat()).st_dev, status.st_ino) in outputs:
            return True
        if user := users.get(file.name):
            return user[0] not in leaving and exists(cached_file(user[0]))
        return is_stopped and file not in rows

    with suppress(FileNotFoundError):  # a run is at work there
        return _besides(folder, {file.name for file in folder.iterdir() if is_held(file)})
    return []


def _besides(folder: Path, items: set[str]) -> list[Path]:
    """Return the files of all other items. Edited code may write more under an item's name."""
    stems = {name.rpartition(".")[0] for name in items} - {""}
    lengths, files = {*map(len, stems)}, (x for x in folder.iterdir() if x.name not in items)
    return [x for x in files if x.is_file() and not any(x.name[:n] in stems for n in lengths)]


def _copy() -> str:
    """Return the working folder if it is an experiment's copy."""
    return "" if project_folder() == Path.cwd() else os.getcwd()


def _stop_mark(folder: Path) -> Path:
    """Return the file that exists from a run's start in the folder until its success."""
    return folder.with_name(f".{folder.name}.stopped")


def _users_file(folder: Path) -> Path:
    return folder.with_name(f".{folder.name}.users.json")


def _users(folder: Path) -> Users:
    return read_item(_users_file(folder)) or {}


def _write_users(folder: Path, users: Users, before: Users) -> None:
    if users != before:
        write_item(_users_file(folder), users)
