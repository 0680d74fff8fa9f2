"""`losh disk`: show what takes space, and free what nothing holds."""

import os
import sys
from contextlib import suppress
from itertools import filterfalse
from pathlib import Path

import typer
from tabulate import tabulate

from losh.checks.disk import as_size
from losh.commands.unused_outputs import Unused, find_unused, in_copies
from losh.core.reuse.added_files import INDEXED
from losh.core.reuse.dvc_files import cached_file, dvc_cache
from losh.core.reuse.store import FOLDERS, item_folders, release_items, remove_files, unheld_files
from losh.core.runtime.files import HIDDEN, LOST, exists, is_dir, is_file, paths_below
from losh.core.runtime.layout import SCRATCH, user_cache
from losh.core.runtime.locks import keep_newest, locked
from losh.errors import UserError, file_failure
from losh.train.saved_runs import LAST


def show_disk(free: bool = False, own_cache: bool = False, yes: bool = False) -> None:
    """Print the sizes of DVC's cache and of scratch/.

    Args:
        free: first list what `find_unused` and `unheld_files` find, and remove it.
        own_cache: no other project uses DVC's cache, although it lies outside this one.
        yes: do not ask first, as is done on a terminal.

    Raises:
        UserError: something else may still need those outputs.
    """
    sizes = _sizes()
    if free:
        _require_sole_use(own_cache)
        _free(own_cache, ask=_can_ask() and not yes)
        before, sizes = sum(sizes.values()), _sizes()
        print(f"freed {as_size(before - sum(sizes.values()))}\n")
    rows = [(as_size(size), name) for name, size in sizes.items() if size >= 50_000]
    print(tabulate([*rows, (as_size(sum(sizes.values())), "in all")], tablefmt="plain"))
    print("\nA file that scratch/ shares with the cache counts for the cache.")
    try:
        more = as_size(_size_below(user_cache(), set()))
        print(f"{user_cache()} has {more} more, of all projects. Delete it whenever nothing runs.")
    except PermissionError as error:  # the project does not depend on it
        print(f"{user_cache()} is not counted: {file_failure(error)}")
    if not free:
        print("To free an experiment's space: `dvc exp remove NAME && losh disk --free`")


def show_user_cache(free: bool = False, yes: bool = False) -> None:
    """Outside a project, print the size of what `losh score` keeps there; see `show_disk`."""
    scratch = user_cache() / SCRATCH
    size = _size_below(scratch, set())
    print(f"{scratch} has {as_size(size)} of frames and masks that `losh score` has prepared.")
    if not free:
        print("`losh disk --free` removes them. In a project's folder, it shows that project.")
    elif yes or not _can_ask() or typer.confirm("Remove these?"):
        keep_newest([x for pattern in ("score/*/", *FOLDERS) for x in scratch.glob(pattern)], 0)
        print(f"freed {as_size(size - _size_below(scratch, set()))}")


def _can_ask() -> bool:
    # A notebook's cell has a terminal, into which nobody can type.
    return sys.stdin.isatty() and sys.stdout.isatty() and "JPY_PARENT_PID" not in os.environ


def _sizes() -> dict[str, int]:
    folders = {f"{os.path.relpath(dvc_cache())}: DVC's cache": dvc_cache()}
    for folder in sorted(SCRATCH.glob("train/[!.]*")):
        state = "a finished" if exists(folder / LAST) else "an unfinished"
        folders[f"{folder}: {state} training"] = folder
    inner = sorted(SCRATCH.iterdir()) if is_dir(SCRATCH) else ()
    folders |= {str(folder): folder for folder in inner if not folder.name.startswith(HIDDEN)}
    seen = set[tuple[int, int]]()
    return {name: _size_below(folder, seen) for name, folder in folders.items()}


def _size_below(folder: Path, seen: set[tuple[int, int]]) -> int:
    """Count the bytes of the files whose device and inode are not `seen` yet, and add those."""
    total = 0
    for file in filterfalse(Path.is_dir, paths_below(folder, (LOST,))):
        with suppress(FileNotFoundError):
            status = file.lstat()
            if (identity := (status.st_dev, status.st_ino)) not in seen:
                seen.add(identity)
                total += status.st_size
    return total


def _require_sole_use(own_cache: bool) -> None:
    if not (own_cache or dvc_cache().resolve().is_relative_to(Path.cwd())):
        raise UserError(
            f"DVC's cache is in {dvc_cache()}, where other projects may use it too",
            "If none does, add --own-cache. Otherwise use `dvc gc --projects`",
        )
    for lock in [Path(".dvc/tmp/rwlock"), *in_copies(Path(), ".dvc/tmp/rwlock")]:
        if is_file(lock) and "pid" in lock.read_text(encoding="utf-8"):
            raise UserError("DVC is running a stage", f"Wait for it, or after a kill delete {lock}")


def _free(own_cache: bool, ask: bool) -> None:
    unused = find_unused()
    _list(unused)
    leaving, outputs = set[str]().union(*unused.outputs.values()), _output_files()
    kinds = {
        folder.relative_to(Path.cwd() / SCRATCH).parts[0]
        for folder in item_folders()
        if unheld_files(folder, outputs, leaving)
    }
    for kind in sorted(kinds):
        print(f"to remove: the finished work in {SCRATCH / kind} that no output holds")
    prepared = [*SCRATCH.glob("score/*/")]
    if prepared:
        print(f"to remove: the frames that `losh score` has prepared in {SCRATCH / 'score'}")
    if (leaving or kinds or prepared) and ask:
        if not typer.confirm("Remove these?"):
            return
        # A run may have begun, or ended, while the question was open.
        _require_sole_use(own_cache)
        if find_unused() != unused or _output_files() != outputs:
            raise UserError("the project has changed meanwhile", "Run `losh disk --free` again")
    keep_newest([*unused.trainings, *prepared], 0)
    for md5 in leaving:
        cached_file(md5).unlink(missing_ok=True)
    for folder in item_folders():
        release_items(folder)
        with locked(folder) as is_free:
            if is_free:
                remove_files(folder, unheld_files(folder, outputs, leaving))
                if not any(folder.iterdir()):  # it would count among the newest
                    keep_newest([folder], 0)


def _output_files() -> set[tuple[int, int]]:
    """Return the device and inode of each file in the outputs that are made of items."""
    kinds = filter(is_dir, (Path("data", kind) for kind in INDEXED))
    outputs = (path for kind in kinds for path in kind.iterdir() if path.name != LOST)
    files = (file for output in outputs for file in paths_below(output, ()))
    return {(status.st_dev, status.st_ino) for status in map(os.stat, filter(is_file, files))}


def _list(unused: Unused) -> None:
    for name in unused.failed:
        print(f"keeping the work of the experiment {name}, which did not finish")
    if unused.unknown:
        print(
            f"keeping {as_size(_size_in_cache(unused.unknown))} that no commit or experiment here "
            "has held: uncommitted runs, or another checkout's. `dvc gc` removes those too"
        )
    for path, hashes in sorted(unused.outputs.items()):
        print(f"to remove: {as_size(_size_in_cache(hashes))} of earlier versions of {path}")
    for folder in unused.trainings:
        print(f"to remove: the finished training in {folder}")


def _size_in_cache(hashes: set[str]) -> int:
    return sum(cached_file(md5).stat().st_size for md5 in hashes)
