"""Fetch published files and unpack archives; unfinished files never have their final name."""

import hashlib
import json
import os
import shutil
import tarfile
import time
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath

from huggingface_hub import get_session, snapshot_download

from losh.core.runtime.files import exists, write_json
from losh.core.runtime.hub import explained
from losh.core.runtime.limits import MAX_ARCHIVE_FILES, MAX_UNPACKED_BYTES
from losh.core.runtime.progress import Progress
from losh.data.datasets.archives import MAKE_ROOM, archive_errors, form_of
from losh.data.datasets.discovery import MARKS
from losh.errors import UserError, first_line

PAUSES = (1, 2, 4, 8, 16)
"""Seconds before each new attempt at a download. One that gets further starts the row again."""
TIMEOUT = 30
"""Seconds for which a server may be silent."""
TRY_AGAIN = (408, 429, 500, 502, 503, 504)
BY_HAND = "Run the stage again later, or fetch the file by hand"


def fetch(url: str, target: Path, md5: str = "") -> None:
    """Fetch a file to `target`; a part that an earlier run left (`<name>.part`) is continued.

    Raises:
        UserError: the server refuses, keeps failing, answers with a web page, or sends something
            with another MD5 digest than published.
    """
    if exists(target):
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    part = target.with_name(target.name + ".part")
    _complete(url, part)
    with part.open("rb") as file:
        is_page = file.read(100).lstrip().startswith(b"<")
        file.seek(0)
        digest = hashlib.file_digest(file, "md5").hexdigest() if md5 else ""
    if is_page or digest != md5:
        part.unlink()
        what = "a web page" if is_page else "a file with another MD5 digest than published"
        raise UserError(f"{url} gave {what}", "Fetch the file by hand")
    os.replace(part, target)


def _complete(url: str, part: Path) -> None:
    """Fetch the rest of `part`, in as many attempts as bring it further than it has ever been.

    The hub's own `http_get` gives up at a reset, and never where a server ignores ranges and breaks
    off each time.
    """
    part.touch()
    furthest, pauses = part.stat().st_size, iter(PAUSES)
    while True:
        try:
            return _append(url, part)
        except UserError:
            raise
        except OSError as error:  # the disk, or offline mode: the client has classes of its own
            raise UserError(f"{url} could not be fetched ({first_line(error)})", BY_HAND) from None
        except Exception as error:  # those classes change with the hub's version
            why = first_line(error)
        if part.stat().st_size > furthest:
            furthest, pauses = part.stat().st_size, iter(PAUSES)
        pause = next(pauses, None)
        if pause is None:
            raise UserError(
                f"{url} could not be fetched: {len(PAUSES) + 1} attempts ended at "
                f"{furthest / 1e6:,.1f} MB or before ({why})",
                BY_HAND,
            )
        print(f"{url}: {why}; trying again in {pause} s", flush=True)
        time.sleep(pause)


def _append(url: str, part: Path) -> None:
    """Ask once for what `part` lacks; it is written anew if the server sends the whole file."""
    size = part.stat().st_size
    headers = {"Accept-Encoding": "identity"}  # the bytes as they are published
    headers |= {"Range": f"bytes={size}-"} if size else {}
    with get_session().stream("GET", url, headers=headers, timeout=TIMEOUT) as answer:
        status = answer.status_code
        if status == 416 and size:  # nothing is left to send
            return
        if status in TRY_AGAIN:
            raise RuntimeError(f"HTTP status {status}")
        if status not in (200, 206):
            raise UserError(f"{url} could not be fetched (HTTP status {status})", BY_HAND)
        start, length = size if status == 206 else 0, answer.headers.get("Content-Length")
        total = start + int(length) if length else None
        with (
            part.open("ab" if start else "wb") as file,
            Progress(desc=part.stem, total=total, initial=start, unit="B", unit_scale=True) as bar,
        ):
            for chunk in answer.iter_bytes():
                bar.update(file.write(chunk))


def fetch_repository(name: str, folder: Path) -> None:
    """Fetch a dataset's repository from the Hugging Face hub; an interrupted run is continued.

    An archive in a folder, such as train/JPEGImages.tar, becomes the folder train/JPEGImages.
    What an earlier revision left is replaced or removed.

    Args:
        name: `owner/name`, or `owner/name@revision`.

    Raises:
        UserError: it cannot be fetched.
    """
    repository, _, revision = name.partition("@")
    start = time.time()
    with explained(f"datasets/{name}"):
        snapshot_download(
            repository, repo_type="dataset", revision=revision or None, local_dir=folder
        )
    _remove_other_revisions(folder, start)
    for archive in sorted(folder.glob("[!.]*/[!.]*.tar*")):
        _unpack_as(archive, _folder_of(archive), folder / MARKS / archive.relative_to(folder))


def _unpack_as(archive: Path, target: Path, mark: Path) -> None:
    """Replace the folder `target` by an archive's, unless `mark` says that it is of this one."""
    if not _is_current(target, archive, mark):
        with unpacked_in(archive, target.with_name(f".part-{target.name}")) as part:
            write_json(mark, None)  # a folder that is half removed fits no archive
            _remove(target)
            inner = (part / target.parent.name / target.name, part / target.name, part)
            os.replace(next(filter(Path.is_dir, inner)), target)
    write_json(mark, _identity(archive))


def _folder_of(archive: Path) -> Path:
    return archive.with_name(archive.name.partition(".")[0])


def _identity(archive: Path) -> dict[str, int]:
    stat = archive.stat()
    return {"bytes": stat.st_size, "mtime_ns": stat.st_mtime_ns}


def _is_current(target: Path, archive: Path, mark: Path) -> bool:
    """Whether a folder holds this version of an archive; one without a mark, if it is newer."""
    if not exists(target):
        return False
    if exists(mark):
        return json.loads(mark.read_text()) == _identity(archive)
    return target.stat().st_ctime_ns > archive.stat().st_mtime_ns


def _remove_other_revisions(folder: Path, start: float) -> None:
    """Remove files that the revision fetched since `start` lacks, and what they unpacked to.

    The hub's client removes nothing, but records each file's commit, ETag and time. Files that the
    user added have no record, and stay.
    """
    root = folder / ".cache/huggingface/download"
    read = ((path, path.read_text().split()) for path in root.rglob("*.metadata"))
    records = [(float(lines[2]), lines[0], path) for path, lines in read if len(lines) == 3]
    if not records or max(records)[0] < start:  # up to date, or offline
        return
    current = max(records)[1]
    files = {path: path.relative_to(root).with_suffix("") for _, _, path in records}
    in_use = {up for _, commit, path in records if commit == current for up in files[path].parents}
    for _, commit, path in records:
        if commit != current:
            file = files[path]
            if (folder / MARKS / file).is_file() and _folder_of(file) not in in_use:
                _remove(folder / _folder_of(file))
            (folder / file).unlink(missing_ok=True)
            path.unlink()


def _remove(folder: Path) -> None:
    """Remove a folder; of a link to a user's folder, only the link."""
    if folder.is_symlink():
        folder.unlink()
    elif folder.exists():
        shutil.rmtree(folder)


@contextmanager
def unpacked_in(archive: Path, part: Path) -> Iterator[Path]:
    """Unpack into the folder `part`, which is gone after the block, however it ends."""
    shutil.rmtree(part, ignore_errors=True)
    try:
        unpack(archive, part)
        yield part
    finally:
        shutil.rmtree(part, ignore_errors=True)


def unpack(archive: Path, target: Path) -> None:
    """Unpack one zip or tar (plain, gzip, bzip2, xz) into a folder.

    Raises:
        UserError: the archive is broken or too large, or a tar with links, devices or files
            outside `target`.
    """
    with archive_errors(archive):
        target.mkdir(parents=True, exist_ok=True)
        free = shutil.disk_usage(target).free
        if form_of(archive) == "zip":  # is_zipfile is true of a tar that ends in a zip, too
            with zipfile.ZipFile(archive) as zipped:
                members = zipped.infolist()  # zipfile writes no more than they declare
                _check_room(archive, len(members), sum(m.file_size for m in members), free)
                for member in Progress(members, desc=f"unpack {archive.name}", unit="file"):
                    member.filename = member.filename.replace("\\", "/")
                    zipped.extract(member, target)  # which keeps names within target, and no links
        else:
            _unpack_tar(archive, target, free)


def _check_room(archive: Path, files: int, size: int, free: int) -> None:
    """Refuse an archive with at least so many files and bytes, if a limit or the disk is less."""
    by_hand = "If it is the right file, unpack it by hand and name that folder as the source"
    if files > MAX_ARCHIVE_FILES:
        raise UserError(
            f"{archive} has more than the limit of {MAX_ARCHIVE_FILES:,} files", by_hand
        )
    unpacks = f"{archive} unpacks to at least {size / 1e9:,.2f} GB"
    if size > MAX_UNPACKED_BYTES:
        raise UserError(f"{unpacks}, above the limit of {MAX_UNPACKED_BYTES / 1e9:,g} GB", by_hand)
    if size > free:
        raise UserError(f"{unpacks}, and the disk has {free / 1e9:,.2f} GB free", MAKE_ROOM)


def _unpack_tar(archive: Path, target: Path, free: int) -> None:
    """Copy the plain files of a tar, within the limits of size; refuse links and devices."""
    # A tar has no table of contents: its own size is all that is known at the start.
    _check_room(archive, 0, archive.stat().st_size, free)
    size = 0
    with (
        tarfile.open(archive) as file,
        Progress(file, f"unpack {archive.name}", unit="file", leave=False) as members,
    ):
        for count, member in enumerate(members, 1):
            size += member.size
            _check_room(archive, count, size, free)
            if member.isdir():
                continue
            path = PurePosixPath(member.name)
            data = file.extractfile(member) if member.isreg() else None
            if data is None or path.is_absolute() or ".." in path.parts:
                raise ValueError(f"{member.name!r} is a link, a device, or outside of its folder")
            (target / path).parent.mkdir(parents=True, exist_ok=True)
            with (target / path).open("wb") as copy:
                shutil.copyfileobj(data, copy, 1 << 20)
        # tarfile accepts a file that is cut short. A complete archive ends in a block of zeros.
        if file.fileobj is None or file.fileobj.tell() <= file.offset:
            raise tarfile.ReadError("its end-of-archive block is missing")
