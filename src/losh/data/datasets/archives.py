"""Tell what a file in a dataset's source is: an archive, a piece of one, or an unfinished one."""

import re
import shlex
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path

from losh.core.reuse.items import keep_note, read_item
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.progress import Progress
from losh.errors import NO_ROOM, UserError, first_line

ARCHIVES = (".zip", ".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tar.bz", ".tbz2", ".tar.xz")
LARGE = 1 << 25
"""Bytes from which an archive is slow to list; a tar must even be read through."""
MAKE_ROOM = "Make room, or unpack it on another disk and name that folder as the source"
_SIGNATURES = {
    b"PK\x03\x04": "zip",
    b"\x1f\x8b": "tar",
    b"BZh": "tar",
    b"\xfd7zXZ": "tar",
    b"7z\xbc\xaf": "7z",
    b"Rar!": "rar",
    b"\x28\xb5\x2f\xfd": "zstd",
}
_UNPACKERS = {"7z": "7z x", "rar": "unrar x", "zstd": "tar --zstd -xf"}
_UNFINISHED = re.compile(r"\.(part|partial|filepart|crdownload|(op)?download|aria2)$", re.I)
_PIECE = re.compile(
    r"(?P<whole>.+\.(zip|tar|t?gz|t?bz2?|xz|7z))[._-]?(part[._-]?)?(?P<number>\d{2,4}|a[a-z])", re.I
)
_ADDED = re.compile(r"(-\d{8}T\d{6}Z)?(-\d)?(-\d{3})?( ?\(\d+\))?(\.[a-z].*)?$", re.I)
"""The suffixes, and what Google Drive and browsers add to a name."""


def plain_name(name: str) -> str:
    """Return `valid` for valid.tar.gz, Valid (1).zip or valid-20250101T101010Z-1-001.zip."""
    return _ADDED.sub("", name, count=1).lower()


def form_of(path: Path) -> str:
    """Return zip, tar, 7z, rar or zstd by a file's first bytes, else by its name; or nothing."""
    head = b""
    with suppress(OSError), path.open("rb") as file:
        head = file.read(262)
    if head[257:] == b"ustar":
        return "tar"
    if form := next((form for start, form in _SIGNATURES.items() if head.startswith(start)), ""):
        return form
    if not path.name.lower().endswith(ARCHIVES):
        return ""
    return "zip" if path.suffix.lower() == ".zip" else "tar"


def unusable(path: Path) -> UserError | None:
    """Say why a file cannot be unpacked, if it is unfinished, a piece, or no zip or tar."""
    if _UNFINISHED.search(path.name):
        return UserError(f"{path} is an unfinished download", "Let it finish, or move it away")
    if not path.is_file():
        return None
    join = "Join the pieces in that folder"
    if piece := _PIECE.fullmatch(path.name):
        start = shlex.quote(path.name[: piece.start("number")])
        return UserError(
            f"{path} is a piece of an archive",
            f"{join}: `cat {start}* > {_joined(piece['whole'])}`",
        )
    if re.fullmatch(r"\.z\d\d+", path.suffix) or (
        path.suffix == ".zip" and path.with_suffix(".z01").exists()
    ):
        last = path.with_suffix(".zip").name
        return UserError(
            f"{path} is a piece of a split zip ({path.stem}.z01 to {last})",
            f"{join}: `zip -s 0 {shlex.quote(last)} --out {_joined(last)}`",
        )
    if (form := form_of(path)) in _UNPACKERS:
        return UserError(
            f"{path} is a {form} archive, and only zip and tar are read",
            f"Unpack it in that folder: `{_UNPACKERS[form]} {shlex.quote(path.name)}`",
        )
    return None


def _joined(name: str) -> str:
    """Return a new name for a shell, with the same `plain_name`."""
    return shlex.quote(name.replace(".", ".joined.", 1))


@contextmanager
def archive_errors(archive: Path) -> Iterator[None]:
    """Turn a failure of zipfile or tarfile in the block into a UserError that names the archive."""
    try:
        yield
    except UserError, MemoryError:
        raise
    except Exception as error:  # damage makes them raise nearly anything
        if isinstance(error, OSError) and error.errno in NO_ROOM:
            raise UserError(f"{archive} cannot be unpacked ({error.strerror})", MAKE_ROOM) from None
        raise UserError(
            f"{archive} cannot be unpacked ({first_line(error).rstrip(':')})",
            "Where it is damaged or cut short, fetch it again; else unpack it by hand",
        ) from None


def members(archive: Path) -> dict[str, int]:
    """Return name -> bytes of the files in a zip or tar. A large one's are kept in scratch/.

    Raises:
        UserError: it is damaged, or no archive.
    """
    with archive_errors(archive):
        status = archive.stat()
        return _members(archive.resolve(), status.st_size, status.st_mtime_ns)


def checksums(archive: Path) -> dict[str, int]:
    """Return name -> CRC-32 of the files in a zip or tar. A tar is read through.

    Raises:
        UserError: it is damaged.
    """
    with archive_errors(archive):
        if form_of(archive) == "zip":
            with zipfile.ZipFile(archive) as zipped:
                return {m.filename.replace("\\", "/"): m.CRC for m in zipped.infolist()}
        with tarfile.open(archive) as file:
            opened = ((m.name, file.extractfile(m)) for m in file if m.isfile())
            return {name: zlib.crc32(data.read()) for name, data in opened if data}


@lru_cache(maxsize=4)
def _members(archive: Path, size: int, stamp: int) -> dict[str, int]:
    kept = resolve_in_repo(SCRATCH / "archives") / f"{fingerprint(archive, size, stamp)}.json"
    if (sizes := read_item(kept)) is not None:
        return sizes
    if form_of(archive) == "zip":
        with zipfile.ZipFile(archive) as zipped:
            # Some of Windows' tools write backslashes.
            sizes = {m.filename.replace("\\", "/"): m.file_size for m in zipped.infolist()}
        sizes = {name: length for name, length in sizes.items() if not name.endswith("/")}
    else:
        with tarfile.open(archive) as file:
            bar = Progress(file, f"list {archive.name}", unit="file", leave=False, delay=2)
            sizes = {member.name: member.size for member in bar if not member.isdir()}
    if size > LARGE:
        keep_note(kept, sizes)
    return sizes
