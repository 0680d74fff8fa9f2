"""Put a dataset's layout together in data/sources-unpacked/<name>, from archives and loose files.

Each archive is unpacked into a folder of its own. The layout consists of links to these folders and
to the user's files, and is made anew from the present source. So what has left the source is not
read. It is not deleted either, since the unpacked files may be the only copy.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from losh.core.reuse.digests import remembered
from losh.core.runtime.files import is_file
from losh.core.runtime.hashes import fingerprint
from losh.data.datasets.discovery import MARKS, Archive, Discovery, base_of, discover
from losh.data.download.fetch import unpacked_in
from losh.data.download.origins import say_origins
from losh.errors import UserError
from losh.migrations.unpacking import sort_into_stores

STORES = ".archives"
"""In data/sources-unpacked/<name>: a folder for each archive that was unpacked."""
_VERSION = ".archive-digest"
"""In such a folder, once it is whole."""
_NESTING = 3
"""Archives within archives are unpacked to this depth."""
_Tree = dict[str, Any]
"""Name -> the Path that a link leads to, or the _Tree of a folder."""


def store_of(archive: Path, source: Path, folder: Path) -> Path:
    """Return the folder in `folder` into which an archive of a source is unpacked."""
    place = fingerprint(os.path.relpath(archive, source))[:4]
    return folder / STORES / f"{archive.name[:60]}-{place}"


def is_unpacked(archive: Path, source: Path, folder: Path) -> bool:
    """Whether `store_of` holds the present contents of an archive."""
    return _holds(store_of(archive, source, folder), _version(archive, source))


def _version(archive: Path, source: Path) -> str:
    with remembered(source) as digests:
        return digests.of([("", archive)])


def _holds(store: Path, version: str) -> bool:
    return is_file(store / _VERSION) and (store / _VERSION).read_text() == version


def assemble(found: Discovery, folder: Path) -> tuple[Path, Discovery]:
    """Return the folder with a source's layout, and the discovery with what its archives held.

    That folder is the user's if it has the layout as it is; else it is `folder`.

    Raises:
        UserError: an archive is broken or unsafe, a part has two different candidates, or
            something that cannot be read looks like a missing part.
    """
    found.require_usable()
    if found.source.resolve().is_relative_to(folder.resolve()):
        if found.root is None:
            raise UserError(f"{found.source} lies in {folder}, which download fills", "Move it out")
        say_origins(found, found, [])
        return found.root, found
    stores = {one.path: store_of(one.path, found.source, folder) for one in found.archives}
    versions = {path: _version(path, found.source) for path in stores}
    if (folder / MARKS).is_dir():
        for archive in sort_into_stores(folder, found.source, stores, folder / STORES / "earlier"):
            (stores[archive] / _VERSION).write_text(versions[archive])
    opened = [
        inner
        for one in found.archives
        for inner in _unpack(one, stores[one.path], versions[one.path], found.kind, _NESTING)
    ]
    unpacked = [inner for _, inner in opened]
    packed = [place for inner in reversed(unpacked) for place in inner.loose]
    whole = replace(
        found,
        loose=[*found.loose, *_not_hiding(found, packed)],
        archives=[],
        rivals=[],
        unopened=[*found.unopened, *(path for inner in unpacked for path in inner.unopened)],
        others=[*found.others, *(other for inner in unpacked for other in inner.others)],
        refusals=[error for inner in unpacked for error in inner.refusals],
    )
    whole.require_usable()
    say_origins(found, whole, opened)
    _link(folder, {} if found.root else _tree(whole))
    for store in leftovers(folder, [inner.source for inner in unpacked]):
        print(
            f"note: {store} is not read: it was unpacked from an archive that the source no longer "
            "has or needs. Delete it, or move what it holds into the source"
        )
    return found.root or folder, whole


def leftovers(folder: Path, used: list[Path]) -> list[Path]:
    """Return the folders of unpacked archives, but for those in use."""
    return sorted(set((folder / STORES).glob("[!.]*")) - set(used))


def _unpack(
    archive: Archive, store: Path, version: str, kind: str, depth: int
) -> Iterator[tuple[Path, Discovery]]:
    """Unpack an archive unless that was done, and those in it; yield each with its discovery."""
    if not _holds(store, version):
        with unpacked_in(archive.path, store.with_name(f".part-{store.name}")) as part:
            (part / _VERSION).write_text(version)
            if store.exists():
                (store / _VERSION).unlink(missing_ok=True)  # half removed, it fits no archive
                shutil.rmtree(store)
            os.replace(part, store)
    inner = discover(store, kind, archive.above)
    if archive.holds and not (inner.loose or inner.archives):  # videos without a folder around
        inner.loose = [(path, store) for path in archive.holds]
        inner.others = []
    yield archive.path, inner
    for one in inner.archives if depth else ():
        place = fingerprint(store.name, one.path.relative_to(store))[:4]
        inner_store = store.with_name(f"{one.path.name[:60]}-{place}")
        yield from _unpack(one, inner_store, version, kind, depth - 1)


def _not_hiding(found: Discovery, packed: list[tuple[str, Path]]) -> Iterator[tuple[str, Path]]:
    """Leave out what a reader would prefer to the user's own file for its other name."""
    loose = {path for path, _ in found.loose}
    for path, place in packed:
        paths = found.reader.layout.parts.get(found.paths[path], (path,))
        if path in loose or loose.isdisjoint(paths[paths.index(path) :]):
            yield path, place


def _tree(found: Discovery) -> _Tree:
    """Return the links of the layout. Of two files at one place, the earlier in `loose` wins."""
    tree: _Tree = {}
    for path, place in found.loose:
        *parents, name = path.split("/")
        folder = tree
        for parent in parents:
            folder = _opened(folder, parent)
        _merge(folder, name, place)
    for base in dict.fromkeys(base_of(path, place) for path, place in found.loose):
        if base:  # a user's reader may open files that its layout does not name
            _add_others(tree, base, "", found)
    return tree


def _merge(folder: _Tree, name: str, place: Path) -> None:
    """Link a file or folder in; a folder that is there already is linked child by child."""
    there = folder.setdefault(name, place)
    if there == place or not place.is_dir() or (isinstance(there, Path) and not there.is_dir()):
        return
    for child in _children(place):
        _merge(_opened(folder, name), child.name, child)


def _opened(folder: _Tree, name: str) -> _Tree:
    """Return a subfolder; a link to a folder is replaced by links to its children."""
    if isinstance(folder.setdefault(name, {}), Path):
        folder[name] = {child.name: child for child in _children(folder[name])}
    return folder[name]


def _add_others(tree: _Tree, folder: Path, at: str, found: Discovery) -> None:
    for child in _children(folder):
        path = at + child.name
        if any(one.startswith(f"{path}/") for one in found.paths):
            if child.is_dir():
                _add_others(_opened(tree, child.name), child, f"{path}/", found)
        elif path not in found.paths:
            tree.setdefault(child.name, child)


def _children(folder: Path) -> list[Path]:
    return [path for path in folder.iterdir() if path.name[0] != "." and os.path.exists(path)]


def _link(folder: Path, tree: _Tree, top: Path | None = None) -> None:
    """Make a folder's links those of `tree`. Right ones stay, since another run may read them."""
    top = top or folder
    if tree:
        folder.mkdir(parents=True, exist_ok=True)
    there = {name for name in os.listdir(folder) if name[0] != "."} if folder.is_dir() else set()
    for name in sorted(there | tree.keys()):
        path, wanted = folder / name, tree.get(name, {})
        target = _target(wanted, folder, top) if isinstance(wanted, Path) else None
        if path.is_symlink():
            if os.readlink(path) == target:
                continue
            path.unlink()
        if path.is_dir():
            if target and wanted.is_dir() and _has_files(path):
                wanted = {child.name: child for child in _children(wanted)}
            _link(path, {} if isinstance(wanted, Path) else wanted, top)
            with suppress(OSError):
                path.rmdir()
        elif path.exists():
            if target:
                print(f"note: {path} was edited there, and is read in place of {wanted}")
        elif wanted and not target:
            _link(path, wanted, top)
        if isinstance(wanted, Path) and target and not path.exists():
            path.symlink_to(target)


def _has_files(folder: Path) -> bool:
    """Whether a folder of links has a file of its own."""
    files = (os.path.join(at, name) for at, _, names in os.walk(folder) for name in names)
    return not all(map(os.path.islink, files))


def _target(place: Path, folder: Path, top: Path) -> str:
    """Return a link's text: relative within `top`, so that the project can be moved."""
    return os.path.relpath(place, folder) if top in place.parents else str(place.absolute())
