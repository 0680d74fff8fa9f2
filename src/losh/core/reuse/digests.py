"""Digest many files by their contents, and read only those that may have changed."""

import hashlib
import os
import stat
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

from losh.core.reuse.items import keep_note, read_item
from losh.core.runtime.files import LITTER, project_folder, resolve_in_repo
from losh.core.runtime.hashes import fingerprint, sha256_of
from losh.core.runtime.layout import SCRATCH

SETTLED = 2 * 10**9
"""Nanoseconds after a change in which another one may leave a file's times as they are."""
COPIES = ".dvc/tmp/exps/"
"""Where DVC makes the copies of a project."""


class Digests:
    """Digests of files, remembered by size, inode, and times of modification and change.

    No copying tool can set the time of change, so a file whose date was restored is read too. That
    time does not count for read-only links, as into DVC's cache, if `trusts_links`: each checkout
    changes it.

    exFAT, SMB and FUSE disks renumber their inodes. So another inode counts only if one of the
    file's folders has changed too, as it has after two folders were swapped.
    """

    def __init__(self, known: dict[str, str], trusts_links: bool = True) -> None:
        self.known, self.is_changed, self.trusts_links = known, False, trusts_links
        self._folder_time = cache(_change_time)
        self.project = os.fspath(project_folder())

    def of(self, files: Iterable[tuple[str, str | Path]]) -> str:
        """Digest files, each a name and a path, in order: 16 hex digits. Missing ones count not."""
        digest = hashlib.sha256()
        for name, path in files:
            if content := self._content(os.fspath(path), name.count("/")):
                digest.update(os.fsencode(f"{name}\0{content}\0"))
        return digest.hexdigest()[:16]

    def _content(self, path: str, depth: int) -> str:
        try:
            status = os.stat(path)
            if not stat.S_ISREG(status.st_mode):
                return ""
            is_link = not status.st_mode & 0o222 and (status.st_nlink > 1 or os.path.islink(path))
            is_link = is_link and self.trusts_links
            changed = status.st_mtime_ns if is_link else status.st_ctime_ns
            stamp = f"{status.st_size} {status.st_ino} {status.st_mtime_ns} {changed}"
            # A copy's links are the project's files; its other files are its own.
            name = os.path.join(self.project if is_link else os.getcwd(), path)
            before, _, content = self.known.get(name, "").rpartition(" ")
            by_inode, _, by_place = before.partition(";")
            moved = 0 if is_link else self._folder_time(os.path.dirname(name), depth)
            place = f"{status.st_size} {status.st_mtime_ns} {changed} {moved}"
            now = time.time_ns()
            if is_link or abs(now - moved) <= SETTLED:
                place = ""
            if by_inode != stamp and not (place and place == by_place):
                content = sha256_of(Path(path))[:32]
            if before != f"{stamp};{place}" and abs(now - changed) > SETTLED:
                self.known[name], self.is_changed = f"{stamp};{place} {content}", True
        except OSError:  # the stage that reads it says why
            return ""
        return content


def _change_time(folder: str, depth: int) -> int:
    """Return when a folder, or one of `depth` above it, was last changed, moved or linked anew."""
    folders = [Path(folder), *Path(folder).parents[:depth]]
    return max(status.st_ctime_ns for one in folders for status in (one.stat(), one.lstat()))


@contextmanager
def remembered(root: Path, scratch: Path = SCRATCH, trusts_links: bool = True) -> Iterator[Digests]:
    """Yield the digests of a folder's files. They are kept in scratch/, also after Ctrl-C.

    An experiment's copy shares the project's.
    """
    file = resolve_in_repo(scratch / "digests") / f"{fingerprint(project_folder() / root)}.json"
    digests = Digests(read_item(file) or {}, trusts_links)
    try:
        yield digests
    finally:
        if digests.is_changed:
            ours = f"{Path.cwd()}/"  # what other copies left is gone with them
            known = {n: d for n, d in digests.known.items() if COPIES not in n.removeprefix(ours)}
            keep_note(file, known)


def files_below(root: Path, names: Iterable[str]) -> list[tuple[str, str]]:
    """Return the files that are or lie in `root`/name, each by its name below `root` and its path.

    Links are followed, but not in a circle. Hidden files and `LITTER` do not count.
    """

    def walk(name: str, path: str, above: frozenset[str]) -> Iterator[tuple[str, str]]:
        if (real := os.path.realpath(path)) in above:
            return
        entries: list[os.DirEntry[str]] = []
        with suppress(OSError), os.scandir(path) as listing:
            entries = [entry for entry in listing if not entry.name.startswith((".", *LITTER))]
        for entry in entries:
            if os.path.isdir(entry) if entry.is_symlink() else entry.is_dir():
                yield from walk(f"{name}/{entry.name}", entry.path, above | {real})
            else:
                yield f"{name}/{entry.name}", entry.path

    found: list[tuple[str, str]] = []
    for name in set(names):
        path = str(root / name)
        found += [(name, path)] if os.path.isfile(path) else walk(name, path, frozenset())
    return sorted(found)
