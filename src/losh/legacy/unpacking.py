"""How earlier releases unpacked all archives of a dataset into one folder.

The stage download calls only `sort_into_stores`, once; the rest is for users' programs.
"""

import json
import os
import shutil
from collections import Counter
from contextlib import suppress
from itertools import product
from pathlib import Path

from losh.core.runtime.files import atomic_write, write_json
from losh.data.datasets.archives import ARCHIVES
from losh.data.datasets.reader import reader_class
from losh.data.datasets.sources import archives_in
from losh.data.datasets.survey import MARKS
from losh.data.download.fetch import _identity, _unpack_as, unpacked_in


def sort_into_stores(
    folder: Path, source: Path, stores: dict[Path, Path], rest: Path
) -> list[Path]:
    """Move what an earlier release unpacked into `folder` to where today's keeps it.

    The files of an unchanged archive go to its folder in `stores`, so that it is not unpacked
    again; these archives are returned. All other files go to the folder `rest`.
    """
    marks, moved = folder / MARKS, []
    listed = {path.stem: json.loads(path.read_text()) for path in marks.glob("*.files")}
    owners = Counter(name for names in listed.values() for name in names)
    for archive, store in stores.items():
        names, mark = listed.get(archive.name), marks / f"{archive.name}.json"
        moves = {folder / name: name for name in names or ()}
        if (place := Path(os.path.relpath(archive, source))).parent.name:  # as on the hub
            part = place.with_name(archive.name.partition(".")[0])
            moves, mark = {folder / part: part.name}, marks / place
        if (
            moves
            and not store.exists()
            and mark.is_file()
            and json.loads(mark.read_text()) == _identity(archive)
            and all(owners[name] <= 1 and _is_own(path, folder) for path, name in moves.items())
        ):
            unfinished = store.with_name(f".moved-{store.name}")
            for path, name in moves.items():
                os.renames(path, unfinished / name)
            os.replace(unfinished, store)
            moved.append(archive)
    for at, folders, files in os.walk(folder):
        folders[:] = [name for name in folders if not name.startswith(".")]
        for path in (Path(at, name) for name in files if not os.path.islink(f"{at}/{name}")):
            os.renames(path, rest / path.relative_to(folder))
    shutil.rmtree(marks)
    return moved


def _is_own(path: Path, folder: Path) -> bool:
    """Whether a file is there, and not behind a link to the user's."""
    return path.exists() and path.resolve().is_relative_to(folder.resolve())


def packed_parts(source: Path, kind: str) -> dict[Path, Path]:
    """Return archive -> the folder below `source` in whose place it lies, as on the hub.

    valid/JPEGImages.tar stands for valid/JPEGImages, unless that exists, or the user has removed
    it after a fetch and kept another split.
    """
    if kind == "folder":
        return {}
    layout, found = reader_class(kind).layout, {}
    for part in sorted(layout.parts.keys() - layout.locate(source).keys()):
        for path, ending in product(layout.parts[part], ARCHIVES):
            if "/" in path and not Path(path).suffix and (source / (path + ending)).is_file():
                found[source / (path + ending)] = Path(path)
                break
    if layout.missing(source):
        return found
    return {
        archive: part
        for archive, part in found.items()
        if not (source / MARKS / archive.relative_to(source)).exists()
    }


def needs_unpacking(source: Path, kind: str) -> bool:
    """Whether a source is an archive, or a folder with archives of parts that it lacks."""
    if source.is_file() or packed_parts(source, kind):
        return True
    if kind == "folder" or not archives_in(source):
        return False
    reader = reader_class(kind)
    existing = reader.layout.locate(source).keys()
    files = [Path(file.file) for file in reader.files if not existing >= set(file.parts)]
    lacking = {file.name.partition(".")[0] for file in files}
    packed = any(path.name.partition(".")[0] in lacking for path in archives_in(source))
    return packed or bool(reader.layout.missing(source))


def unpack_part(archive: Path, part: Path, root: Path) -> None:
    """Make the folder `root`/`part` of an archive that holds that folder, or its contents."""
    for place in [*reversed(part.parents[:-1]), part]:
        if (root / place).is_symlink():  # a folder of the user's: we never write into it
            (root / place).unlink()
    mark = root / MARKS / part.with_name(archive.name)
    if not mark.exists():
        write_json(mark, None)  # what is there came out of another archive
    _unpack_as(archive, root / part, mark)


def unpack_all(archives: list[Path], loose: list[Path], target: Path) -> None:
    """Unpack archives into `target`, one after the other, and link `loose` files and folders in.

    An archive that was unpacked before and has not changed (size, modification time) is skipped.
    Of one that has changed, the files that it no longer holds are removed.

    Raises:
        UserError: an archive is broken or unsafe; nothing of it is then in `target`.
    """
    marks = target / MARKS
    marks.mkdir(parents=True, exist_ok=True)
    for archive in archives:
        identity, mark = _identity(archive), marks / f"{archive.name}.json"
        if mark.exists() and json.loads(mark.read_text()) == identity:
            continue
        # On the disk of `target`, which may be a link.
        with unpacked_in(archive, target / f".part-{archive.name}") as part:
            _remove_earlier(part, target, marks / f"{archive.name}.files")
            _move_in(part, target)
        write_json(mark, identity)
    for path in loose:
        _link_in(path, target / path.name)


def _remove_earlier(part: Path, target: Path, listing: Path) -> None:
    """Remove what only an archive's earlier version held; `listing` then names the new files."""
    names = [str(path.relative_to(part)) for path in part.rglob("*") if path.is_file()]
    gone = set(json.loads(listing.read_text())) - set(names) if listing.exists() else set()
    for other in set(listing.parent.glob("*.files")) - {listing} if gone else ():
        gone -= set(json.loads(other.read_text()))
    for path in (target / name for name in gone):
        if path.parent.resolve().is_relative_to(target.resolve()):  # not in a user's folder
            path.unlink(missing_ok=True)
            with suppress(OSError):
                os.removedirs(path.parent)
    with atomic_write(listing) as written:
        written.write_text(json.dumps(names))


def _move_in(source: Path, target: Path) -> None:
    """Move a folder's files into `target`, next to and over what is there."""
    for folder, _, names in os.walk(source):
        to = target / Path(folder).relative_to(source)
        if to.is_symlink():
            to.unlink()  # a folder of the user's, linked in before: we never write into it
        to.mkdir(parents=True, exist_ok=True)
        for name in names:
            os.replace(Path(folder) / name, to / name)


def _link_in(path: Path, link: Path) -> None:
    """Link a user's file or folder in.

    A folder that an archive has filled too is linked child by child.
    """
    if link.is_symlink():
        link.unlink()
    if not link.exists():
        link.symlink_to(path.absolute())
    elif path.is_dir() and link.is_dir():
        for child in sorted(path.iterdir()):
            _link_in(child, link / child.name)
