"""Refuse a source that we may not read, or not fetch into, as in a lab's shared folders."""

import os
from pathlib import Path
from typing import NoReturn

from losh.core.runtime.files import HIDDEN
from losh.data.datasets.discovery import Discovery, dead_link, unreadable
from losh.errors import UserError


def require_readable(found: Discovery, every_file: bool) -> None:
    """Raise the UserError of the first table or folder of a source's parts that is closed to us.

    Args:
        every_file: also try frames and masks, which `frames.on_error: skip` can do without.
    """

    def refuse(error: OSError) -> NoReturn:
        raise unreadable(error.filename, error) from None

    def try_file(path: str | Path) -> None:
        try:
            os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))
        except PermissionError as error:
            refuse(error)
        except OSError:  # a dead link, which counts as a missing file
            pass

    seen = set()
    for path, place in found.loose:
        if found.paths[path] not in found.reader.layout.parts:  # another dataset's
            continue
        try_file(place)
        for at, folders, files in (
            os.walk(place, onerror=refuse, followlinks=True) if place.is_dir() else ()
        ):
            real = os.path.realpath(at)
            folders[:] = [
                name for name in folders if not name.startswith(HIDDEN) and real not in seen
            ]
            seen.add(real)
            if not os.access(at, os.X_OK, effective_ids=True):
                try_file(os.path.join(at, "."))
            for name in files if every_file else ():
                if name[0] != ".":
                    try_file(os.path.join(at, name))


def require_writable(folder: Path, wanted: str) -> None:
    """Raise a UserError if `wanted` cannot be fetched into a folder, which may not exist yet."""
    if fault := dead_link(folder):
        raise fault
    existing = next(path for path in (folder, *folder.parents) if path.exists())
    if not (existing.is_dir() and os.access(existing, os.W_OK, effective_ids=True)):
        link = f", a link to {os.readlink(existing)}," if existing.is_symlink() else ""
        raise UserError(
            f"{existing}{link} is read-only, so {wanted} cannot be fetched into it",
            f"Make {folder} a folder of your own, with links to the shared files in it",
        )
