"""Digest many files by their contents, and read only those that may have changed."""

import hashlib
import json
import os
import stat
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from losh.core.runtime.files import atomic_write, resolve_in_repo, sha256_of
from losh.core.runtime.stage import SCRATCH, fingerprint

SETTLED = 2 * 10**9
"""Nanoseconds after a change in which another one may leave a file's times as they are."""


class Digests:
    """Digests of files, remembered by size, inode, and times of modification and change.

    No copying tool can set the time of change, so a file whose date was restored is read too.
    """

    def __init__(self, known: dict[str, str]) -> None:
        self.known, self.is_changed = known, False

    def of(self, files: Iterable[tuple[str, str | Path]]) -> str:
        """Digest files, each a name and a path, in order: 16 hex digits. Missing ones count not."""
        digest = hashlib.sha256()
        for name, path in files:
            if content := self._content(os.fspath(path)):
                digest.update(os.fsencode(f"{name}\0{content}\0"))
        return digest.hexdigest()[:16]

    def _content(self, path: str) -> str:
        try:
            status = os.stat(path)
            if not stat.S_ISREG(status.st_mode):
                return ""
            stamp = f"{status.st_size} {status.st_ino} {status.st_mtime_ns} {status.st_ctime_ns}"
            before, _, content = self.known.get(path, "").rpartition(" ")
            if before != stamp:
                is_settled = abs(time.time_ns() - status.st_ctime_ns) > SETTLED
                content = sha256_of(Path(path))[:32]
                if is_settled:
                    self.known[path], self.is_changed = f"{stamp} {content}", True
        except OSError:  # the stage that reads it says why
            return ""
        return content


@contextmanager
def remembered(root: Path, scratch: Path = SCRATCH) -> Iterator[Digests]:
    """Yield the digests of a folder's files. They are kept in scratch/, also after Ctrl-C."""
    folder = scratch / "digests"
    # An experiment's copy of the repository shares the original's, but for its own files.
    folder = resolve_in_repo(folder) if root.is_absolute() else folder
    file, digests = folder / f"{fingerprint(root)}.json", Digests({})
    with suppress(OSError, ValueError, TypeError):
        digests.known = dict(json.loads(file.read_bytes()))
    try:
        yield digests
    finally:
        if digests.is_changed:
            with suppress(OSError), atomic_write(file) as part:
                part.write_text(json.dumps(digests.known), encoding="ascii")


def files_below(root: Path, names: Iterable[str]) -> list[tuple[str, str]]:
    """Return the files that are or lie in `root`/name, each by its name below `root` and its path.

    Links are followed, but not in a circle. Hidden files do not count.
    """

    def walk(name: str, path: str, above: frozenset[str]) -> Iterator[tuple[str, str]]:
        if (real := os.path.realpath(path)) in above:
            return
        entries: list[os.DirEntry[str]] = []
        with suppress(OSError), os.scandir(path) as listing:
            entries = [entry for entry in listing if not entry.name.startswith(".")]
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
