"""Compare the folders, files and archives that could each be the same part of a dataset."""

import os
import zlib
from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import combinations
from pathlib import Path

from losh.core.reuse.digests import files_below
from losh.core.runtime.files import HIDDEN, LITTER
from losh.core.runtime.progress import Progress
from losh.core.runtime.user_files import read_limited
from losh.data.datasets.archives import checksums, members
from losh.errors import UserError

IGNORED = (*HIDDEN, *LITTER, "@eaDir", "sources-unpacked")
"""The beginnings of names that belong to no dataset."""


@dataclass(frozen=True)
class Candidate:
    """Something in a source that stands for a documented path."""

    path: str
    """The documented path."""
    place: Path
    """A file, a folder, or an archive."""
    inside: tuple[str, ...] = ()
    """Of an archive: the folders or files in it that may stand for `path`; "" is its top."""
    origin: str = ""
    """Of what was unpacked: its archive and its path in that."""

    def __str__(self) -> str:
        return self.origin or str(self.place)

    @cached_property
    def files(self) -> dict[str, str]:
        """A file's name below `path` ("" for `path` itself) -> its name on disk or when packed."""
        if self.inside:
            listed = [(name.removeprefix("./"), name) for name in members(self.place)]
        else:
            listed = files_below(self.place.parent, [self.place.name])
        starts, files = sorted(self.inside or [self.place.name], key=len, reverse=True), {}
        for name, file in listed:
            start = next((s for s in starts if not s or f"{name}/".startswith(f"{s}/")), None)
            below = name.removeprefix(start or "").lstrip("/")
            if start is not None and not any(one.startswith(IGNORED) for one in below.split("/")):
                files[below] = file
        return files

    def differing(self, other: "Candidate", by_size: bool = False) -> Iterable[str]:
        """Yield the files that both have, with other contents. A table's line ends do not count.

        Args:
            by_size: read no frames, masks or archives, and compare only their sizes.
        """
        shared = sorted(self.files.keys() & other.files.keys())
        if shared == [""] and not (self.inside or other.inside):
            ours, theirs = read_limited(self.place), read_limited(other.place)
            if ours != theirs and ours.split() != theirs.split():
                yield ""
            return
        for name in Progress(shared, f"compare {self.path}", unit="file", leave=False, delay=2):
            if self._mark(name, by_size) != other._mark(name, by_size):
                yield name

    @cached_property
    def _sizes(self) -> dict[str, int]:
        return members(self.place)

    @cached_property
    def _checksums(self) -> dict[str, int]:
        return checksums(self.place)

    def _mark(self, name: str, by_size: bool) -> int | None:
        """Return a file's size, or its CRC-32, which a zip has at hand."""
        file = self.files[name]
        if self.inside:
            return (self._sizes if by_size else self._checksums).get(file)
        try:
            return os.path.getsize(file) if by_size else zlib.crc32(read_limited(Path(file)))
        except OSError:  # the check of the dataset's files names it
            return None


def require_agreeing(pieces: Sequence[Candidate], replaced: Container[str] = ()) -> None:
    """Refuse pieces that are read together, if they differ in a file that is not `replaced`."""
    for first, second in combinations(pieces, 2):
        for name in () if _is_same(first, second) else first.differing(second):
            if name not in replaced:
                raise _question(first, second, name and f"{name} differs")


def require_copy(rival: Candidate, read: Sequence[Candidate], by_size: bool = False) -> None:
    """Refuse a `rival` that is not read, unless what is `read` has all its files, and equal."""
    others = [one for one in read if not _is_same(rival, one)]
    if others and (further := set(rival.files).difference(*(one.files for one in read))):
        raise _question(read[0], rival, f"only the second has {min(further)}")
    for one in others:
        for name in one.differing(rival, by_size):
            raise _question(one, rival, name and f"{name} differs")


def _is_same(first: Candidate, second: Candidate) -> bool:
    return first.place.resolve() == second.place.resolve()


def _question(first: Candidate, second: Candidate, how: str) -> UserError:
    advice = (
        "Move the one that is not meant out of the source, or name the other's dataset as `source`"
    )
    if any(part in first.path for part in ("JPEGImages/480p", "ImageSets/2017")):
        advice += ". Of DAVIS 2017's semi-supervised zip, add only the folder Annotations"
    return UserError(
        f"the source has a part twice, as two different {first.path}: {first} and {second}"
        f"{f' ({how})' if how else ''}",
        advice,
    )
