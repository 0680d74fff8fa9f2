"""Write files whole or not at all, and find and open them in any process or experiment."""

import csv
import hashlib
import json
import os
import secrets
import shutil
import sys
import zipfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path
from typing import Any
from urllib.parse import quote

from safetensors import SafetensorError

from losh.errors import UserError, full_disk_error

ZIP_EPOCH = (1980, 1, 1, 0, 0, 0)
"""The earliest date of a zip entry: bytes must not depend on the clock."""
LITTER = ("Thumbs.db", "desktop.ini", "__MACOSX")
"""What Windows and macOS leave in a folder that was only looked at or packed."""
LOST = "lost+found"
"""Lies at the top of a disk, and is closed to all but root."""
HIDDEN = (".", LOST)
"""Beginnings of names that hold none of a user's data."""


@contextmanager
def atomic_write(path: Path) -> Iterator[Path]:
    """Yield a temporary path beside `path`; it replaces `path` if the block succeeds.

    Raises:
        OSError: the disk is full, whichever library wrote; it names the file.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    # Some writers (np.savez, ffmpeg) choose the format by the suffix, and torch.save refuses a
    # hidden name without one.
    suffix = path.suffix or ".part"
    temporary = path.absolute().with_name(f".part-{secrets.token_hex(6)}{suffix}")
    temporary.touch(exist_ok=False)
    try:
        mode = temporary.stat().st_mode  # by the umask, or by the folder's default ACL
        yield temporary
        if temporary.stat().st_mode != mode:  # safetensors puts a private file in its place
            temporary.chmod(mode)
        os.replace(temporary, path)
    except OSError as error:
        if error.filename is None and full_disk_error(error) is error:
            error.filename = str(path)
        raise
    except (RuntimeError, SafetensorError) as error:
        # torch.save says only that it is at an unexpected position.
        if full := full_disk_error(error) or full_disk_error(_error_of_appending(temporary)):
            raise OSError(full.errno, full.strerror, str(path)) from error
        raise
    finally:
        temporary.unlink(missing_ok=True)


def _error_of_appending(path: Path) -> OSError | None:
    try:
        with path.open("ab") as file:
            file.write(os.urandom(2**20))  # zeros take no room on a disk that compresses
    except OSError as error:
        return error
    return None


def write_json(path: Path, value: Any, if_changed: bool = False) -> None:
    """Write JSON with sorted keys and a final newline, atomically.

    Args:
        if_changed: leave a file alone that has this text.
    """
    content = (json.dumps(value, indent=1, sort_keys=True, ensure_ascii=False) + "\n").encode()
    if not (if_changed and path.is_file() and path.read_bytes() == content):
        with atomic_write(path) as part:
            part.write_bytes(content)


def write_csv(path: Path, rows: Iterable[Iterable[Any]], header: Sequence[str] = ()) -> None:
    """Write a CSV atomically, with the same line ends on every system; no header if it is empty."""
    with atomic_write(path) as part, part.open("w", newline="", encoding="utf-8") as file:
        table = csv.writer(file, lineterminator="\n")
        table.writerows([header] if header else [])
        table.writerows(rows)


def read_json(path: Path, made_by: str) -> Any:
    """Read a JSON artefact; `made_by` is the command that makes it, for the error.

    Raises:
        UserError: the file is missing or is not JSON.
    """
    try:
        return json.loads(path.read_text(encoding="utf-8"))
    except FileNotFoundError:
        raise UserError(f"{path} is missing", f"Make it with `{made_by}`") from None
    except (ValueError, RecursionError) as error:
        raise UserError(
            f"{path} is not valid JSON ({error})", f"Make it again with `{made_by}`"
        ) from None


def add_to_zip(archive: zipfile.ZipFile, name: str, data: bytes) -> None:
    """Add one entry with a fixed date and mode, so that equal contents give equal bytes."""
    info = zipfile.ZipInfo(name, ZIP_EPOCH)
    info.external_attr = 0o644 << 16
    info.create_system = 3
    archive.writestr(info, data)


def quoted(video: str) -> str:
    """Return a video's id as a safe file name: `#`, `!`, spaces and `/` are percent-encoded.

    Of a long one the digest follows the beginning: a name has at most 255 bytes.
    """
    name = quote(video, safe="")
    if len(name) <= 150:
        return name
    return f"{name[:120]}-{hashlib.sha256(video.encode()).hexdigest()[:16]}"


def exists(path: Path) -> bool:
    """Return whether there is such a path, where its absence has a meaning.

    Raises:
        OSError: that cannot be told, as without permission; `Path.exists` would say no.
    """
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError, ValueError:  # no name has a zero byte
        return False
    return True


def is_file(path: Path) -> bool:
    """Return whether a path is a regular file; raise as `exists` does."""
    return exists(path) and path.is_file()


def is_dir(path: Path) -> bool:
    """Return whether a path is a folder; raise as `exists` does."""
    return exists(path) and path.is_dir()


def paths_below(folder: Path, skipped: tuple[str, ...] = HIDDEN) -> Iterator[Path]:
    """Yield the files, folders and links below a folder, if it exists. Links are not followed.

    Args:
        skipped: beginnings of the names that are neither yielded nor entered.

    Raises:
        OSError: a folder cannot be listed or entered; `rglob` and `walk` would pass over it.
    """
    try:
        paths = [path for path in folder.iterdir() if not path.name.startswith(skipped)]
    except FileNotFoundError, NotADirectoryError:
        return
    for path in paths:
        is_entered = not path.is_symlink() and is_dir(path)
        yield path
        if is_entered:
            yield from paths_below(path, skipped)


def link(source: Path, target: Path) -> None:
    """Hard-link `source` to `target`, or copy it where the file system cannot; replace `target`."""
    if target.exists() and target.samefile(source):
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    target.unlink(missing_ok=True)
    try:
        os.link(source, target)
    except OSError:  # another disk, or no hard links
        copy_file(source, target)


def copy_file(source: Path, target: Path) -> None:
    """Copy a file, whole or not at all.

    A user's file is copied and not linked: `dvc add` would make the original read-only too.
    """
    with atomic_write(target) as part:
        shutil.copyfile(source, part)


def resolve_in_repo(path: Path) -> Path:
    """Resolve a user's path; if DVC runs in a copy that lacks or links it, in the original."""
    if path.is_absolute() or (project := project_folder()) == Path.cwd():
        return path
    is_own = path.exists() and path.resolve() != (project / path).resolve()
    return path if is_own else project / path


def project_folder() -> Path:
    """Return the working folder; if that is DVC's temporary copy of a project, the original.

    DVC runs queued experiments in <DVC root>/.dvc/tmp/exps/<name>, and those of `--temp` in
    <DVC root>/.dvc/tmp/exps/standalone/<name>: clones without the files that git ignores.
    """
    folder = Path.cwd()
    for root in folder.parents:
        parts = folder.relative_to(root).parts
        if parts[:3] == (".dvc", "tmp", "exps") and len(parts) > 3:
            inner = parts[5:] if parts[3] == "standalone" else parts[4:]
            # The clone is of the whole git repository, of which the project may be a sub-folder.
            git = next((top for top in (root, *root.parents) if (top / ".git").exists()), root)
            return git.joinpath(*inner)
    return folder


def note_read(path: Path) -> None:
    """Tell a watched stage of a file that a C library opens, which Python does not see."""
    sys.audit("open", os.fspath(path), "r", os.O_RDONLY)


class OpenFiles[File]:
    """Opens files when they are first read in a process, and keeps the last ones open.

    Safe in loader workers. A handle that crosses a fork would share its position with the parent
    (and HDF5 its state), so each process has its own.
    """

    def __init__(self, opener: Callable[[Path], File]) -> None:
        self.opener = opener

    def get(self, path: Path) -> File:
        """Return the open file; raise what the opener raises."""
        return _opened(self, path, os.getpid())


@lru_cache(maxsize=32)  # enough for a batch, far below the limit on open files
def _opened[File](files: OpenFiles[File], path: Path, process: int) -> File:
    note_read(path)
    return files.opener(path)
