"""Find the parts of any dataset's layout in a source, whether they are loose or in archives.

A part is known by the end of its path, so folders around it do no harm. An archive counts as a
folder, with or without its own name. Nothing is written here but the listings of large archives.
"""

import os
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from difflib import SequenceMatcher
from functools import cached_property
from itertools import groupby
from pathlib import Path, PurePosixPath
from typing import Any

from losh.core.dataset_traits import traits_of
from losh.data.datasets.archives import ARCHIVES, LARGE, form_of, members, plain_name, unusable
from losh.data.datasets.duplicate_parts import IGNORED, Candidate, require_copy
from losh.data.datasets.reader import DatasetReader, reader_class
from losh.errors import UserError, some_of

MARKS = ".unpacked"
"""In a copy from the hub: the folder that records which version of each archive was unpacked."""
Names = tuple[str, ...]
"""The components of a path."""
_DEPTH, _CROWD, _FOLDERS = 7, 100, 2000
"""The search ends below so many folders, in one with more entries, and after so many in all."""
_SHOWN = 8
"""Names of a list that a message shows."""


@dataclass(frozen=True)
class Archive:
    """An archive that holds something of the dataset."""

    path: Path
    above: tuple[Names, ...]
    """The folders in which its contents may be meant to lie."""
    holds: dict[str, frozenset[str] | None]
    """Documented path -> the names directly in that folder; None where they are not known."""
    has_archives: bool = False
    inside: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Documented path -> where it lies in the archive, unless the archive itself stands for it."""

    def candidates(self) -> list[Candidate]:
        """Return one for each path that it holds."""
        return [
            Candidate(path, self.path, self.inside.get(path, (path, path.split("/")[-1], "")))
            for path in self.holds
        ]


@dataclass(frozen=True)
class _Other:
    """A file or folder of the source that is not read."""

    path: Path
    names: Names
    """Its path from the source, through archives."""
    fault: UserError | None = None
    is_damaged: bool = False
    """Whether it is a damaged archive, and so may hold more of a part that another one has too."""
    inside: frozenset[str] = frozenset()
    """Of an archive, the plain names in its first three levels."""


@dataclass
class Discovery:
    """What a source has of one kind of dataset."""

    source: Path
    kind: str
    loose: list[tuple[str, Path]] = field(default_factory=list)
    """Each a documented path, and the user's file or folder that stands for it."""
    archives: list[Archive] = field(default_factory=list)
    """Those that must be unpacked."""
    spare: list[Archive] = field(default_factory=list)
    """Those whose parts are there unpacked."""
    others: list[_Other] = field(default_factory=list)
    refusals: list[UserError] = field(default_factory=list)
    """Why the source cannot be read, whatever else it has."""
    rivals: list[Candidate] = field(default_factory=list)
    """What is not read, but could be meant as well as what is: it must be a copy of that."""
    unread: list[Candidate] = field(default_factory=list)
    """Parts that are set aside, as in old/ or in another dataset's folder."""
    unopened: list[Path] = field(default_factory=list)
    """Archives that would take long to look through, and that no split needs."""

    @cached_property
    def reader(self) -> type[DatasetReader]:
        """That of its kind."""
        return reader_class(self.kind)

    def candidates(self) -> list[Candidate]:
        """Return what is read, loose or packed."""
        packed = (one for archive in self.archives for one in archive.candidates())
        return [*(Candidate(*one) for one in self.loose), *packed]

    def require_equal_rivals(self, by_size: bool = True) -> None:
        """Raise the UserError of the first of `rivals` that differs from what is read."""
        candidates, variants = self.candidates(), self.reader.layout.variants
        for rival in self.rivals:
            read = [
                one
                for one in candidates
                if self.paths[one.path] == self.paths[rival.path] in self.reader.layout.parts
                and (one.path == rival.path or {one.path, rival.path}.isdisjoint(variants))
            ]
            require_copy(rival, read, by_size)

    @cached_property
    def paths(self) -> dict[str, str]:
        """Documented path -> its part. A path that is only watched is a part of its own."""
        parts = self.reader.layout.parts
        own = {path: part for part, paths in parts.items() for path in paths}
        return {path: path for path in self.reader.watched()} | own

    @cached_property
    def _ends(self) -> dict[Names, str]:
        return {tuple(path.lower().split("/")): path for path in self.paths}

    def documented(self, names: Names, above: Iterable[Names] = ((),)) -> str | None:
        """Return the longest documented path in which a path ends, in any letter case."""
        wholes = [tuple(map(str.lower, (*start, *names))) for start in above]
        ends = (whole[i:] for whole in wholes for i in range(len(whole)))
        return self._ends.get(max((e for e in ends if e in self._ends), key=len, default=()))

    @cached_property
    def _words(self) -> dict[str, set[str]]:
        """The plain name of a documented folder or a published file -> the parts that it has."""
        words: dict[str, set[str]] = {}
        for path, part in self.paths.items():
            for name in path.split("/"):
                words.setdefault(plain_name(name), set()).add(part)
        for file in self.reader.files:
            words.setdefault(plain_name(file.file), set()).update(file.parts)
        return words

    def wrapper(self, folders: Names) -> Names:
        """Return those of some folders that are not named after something of the dataset."""
        return tuple(name for name in folders if plain_name(name) not in self._words)

    def parts(self, packed: bool = True) -> set[str]:
        """Return the parts that are there, with or without those in archives."""
        held = [path for archive in self.archives for path in archive.holds if packed]
        return {self.paths[path] for path in (*(path for path, _ in self.loose), *held)}

    def absent(self, packed: bool = True) -> set[str]:
        """Return the parts that any split needs, and that are not there."""
        return {part for group in self.reader.layout.groups for part in group} - self.parts(packed)

    def missing(self) -> list[str]:
        """Return the documented paths that the most nearly complete group lacks."""
        return self.reader.layout.lacking(self.parts())

    @property
    def is_known(self) -> bool:
        """Whether all parts are known without unpacking: no archive holds further ones."""
        return not any(archive.has_archives for archive in self.archives)

    @property
    def is_settled(self) -> bool:
        """Whether deeper folders may add nothing."""
        # One's own folder is in one place: predictions/masks must never stand in for masks.
        return not self.missing() or (traits_of(self.kind).is_in_one_place and bool(self.parts()))

    @property
    def root(self) -> Path | None:
        """The user's folder that has the layout as it is; None if that must be put together."""
        roots = {base_of(path, place) for path, place in self.loose} or {self.source}
        return roots.pop() if len(roots) == 1 and not self.archives else None

    def require_usable(self) -> None:
        """Raise the UserError of a part that is in doubt, or that seems to be unreadable."""
        if self.refusals:
            raise self.refusals[0]
        self.require_equal_rivals()
        for other in self.others if self.is_known else ():
            absent = self.absent(packed=not other.is_damaged)
            if other.fault and self._resembled(other) & absent:
                raise other.fault
        for other in self.others if self.is_known and self.missing() else ():
            if other.fault and self.source in (other.path, other.path.parent) and not self.parts():
                raise other.fault

    def remarks(self) -> list[UserError]:
        """Name what is not read although it may hold something that is missing."""
        absent, named, lines = self.absent(), list[Path](), []
        usual = {part: paths[0] for part, paths in self.reader.layout.parts.items()}
        for other in sorted(self.others, key=lambda other: len(other.names)):
            if not set(named).isdisjoint(other.path.parents):
                continue
            parts = self._resembled(other).union(*(self._words.get(w, ()) for w in other.inside))
            if other.fault and (absent or parts - self.parts(packed=False)):
                lines.append(other.fault)
            elif wanted := sorted(usual[part] for part in parts & absent):
                what = f"{other.path}{_contents(other.path)}"
                if other.path.is_dir() and not _is_filled(other.path):
                    lines.append(UserError(f"{other.path} is empty"))
                else:
                    what += f" is not read as {' or '.join(wanted[:3])}"
                    lines.append(UserError(what, "If it is that, move or unpack it there"))
                named.append(other.path)
        for path, place in () if self.missing() else self.loose:
            own = [group for group in self.reader.layout.groups if self.paths[path] in group]
            if own and all(absent.intersection(group) for group in own) and place.is_dir():
                wanted = [usual[part] for part in own[0] if part in absent]
                lines.append(UserError(f"{place} is of no use without {', '.join(wanted)}"))
        there = self.parts()
        lacking = [path for part, path in usual.items() if part not in there]
        for archive in self.unopened if lacking else ():
            advice = f"If it holds {' or '.join(lacking[:3])}, unpack it"
            lines.append(UserError(f"{archive} is not looked through", advice))
        return lines[:_SHOWN]

    def found(self) -> str:
        """Say what the source has, for an error about what it lacks."""
        remarks = (remark.what for remark in self.remarks())
        return "; ".join([f"Found {self.source}{_contents(self.source)}", *remarks])

    def _resembled(self, other: _Other) -> set[str]:
        """Return the parts that something may be or hold, by its name and its folder's."""
        names = tuple(map(plain_name, other.names))
        ends = {tuple(map(plain_name, end)): self.paths[path] for end, path in self._ends.items()}
        for i in range(len(names)):
            if parts := {part for end, part in ends.items() if end[: len(names) - i] == names[i:]}:
                is_read = any(other.path in place.parents for _, place in self.loose)
                return set() if is_read else parts | self._words.get("/".join(names[i:]), set())
        name = other.names[-1].lower()
        word = max((word for word in self._words if word in name), key=len, default="")
        for one in () if word else re.findall("[a-z]{3,}", names[-1]):
            near = (w for w in self._words if SequenceMatcher(None, one, w).ratio() >= 0.75)
            word = word or next(near, "")
        return self._words.get(word, set())


def discover(source: Path, kind: str, above: tuple[Names, ...] = ((),)) -> Discovery:
    """Look through a folder or an archive for the parts of a kind of dataset.

    What lies in a foreign folder, such as old/valid, counts only if the rest is no dataset yet.
    If the source itself is none, every folder in it that has the dataset could be meant.

    Args:
        above: of a folder into which an archive was unpacked, `Archive.above`.
    """
    found = Discovery(source, kind)
    root = source.parent if source.is_file() else source

    def entries(at: Names) -> dict[str, bool]:
        return {source.name: False} if source.is_file() else _entries(found, root, at)

    places: dict[Names, list[tuple[Names, str | None]]] = {}
    for names, path in _walk(found, entries, above):
        folders = names[: -(path.count("/") + 1 if path else 1)]
        places.setdefault(found.wrapper(folders), []).append((names, path))
    at_top, is_named = set[str](), False
    for depth, level in groupby(sorted(places, key=len), len):
        wrapped = [places[wrapper] for wrapper in level]
        listed = [(root.joinpath(*names), names, path) for one in wrapped for names, path in one]
        is_settled = found.is_settled
        if is_settled:
            found.others += [_Other(at, names) for at, names, _ in listed]
        if is_named:
            found.unread += [Candidate(path, at) for at, _, path in listed if path]
            found.unopened += [at for at, _, _ in listed if at.name.lower().endswith(ARCHIVES)]
            continue
        offers = [_offer(found, root, above, one) for one in wrapped]
        _take(found, [one for one in offers if one.loose or one.archives], at_top, is_settled)
        found.others += [other for offer in offers for other in offer.others if not is_settled]
        found.unopened += [path for offer in offers for path in offer.unopened]
        if depth == 0:
            at_top, is_named = found.parts(), found.is_settled
    rivals = {one.place for one in found.rivals}
    for path in sorted(found.paths.keys() - dict(found.loose).keys()):
        # A user's reader may have parts where the search does not go, such as in a hidden folder.
        for base in filter(None, {root, *(base_of(*one) for one in found.loose)}):
            is_new = path not in dict(found.loose) and base / path not in rivals
            if source.is_dir() and is_new and _is_filled(base / path):
                found.loose.append((path, base / path))
    _leave_spare_archives(found)
    return found


def base_of(path: str, place: Path) -> Path | None:
    """Return the folder below which `place` has the documented `path`; None if it has another."""
    depth = len(PurePosixPath(path).parts)
    bases = (place, *place.parents)[depth : depth + 1]
    return next((base for base in bases if base / path == place), None)


def dead_link(path: Path) -> UserError | None:
    """Return the error of a path that is, or lies in, a link to nothing."""
    for link in (path, *path.parents):
        try:
            link.stat()
        except PermissionError as error:
            return unreadable(link, error)
        except OSError:
            if os.path.islink(link):
                return UserError(
                    f"{link} is a link to {os.readlink(link)}, which does not exist",
                    "Mount that disk, or correct or remove the link",
                )
    return None


def unreadable(path: Path | str, error: OSError) -> UserError:
    """Return the error of a file or folder that the system does not let us read."""
    advice = "Ask its owner for access, as by `chmod -R a+rX`"
    return UserError(
        f"{path} cannot be read ({error.strerror})",
        advice if isinstance(error, PermissionError) else "Check its disk",
    )


def _entries(found: Discovery, root: Path, at: Names) -> dict[str, bool]:
    """Return name -> whether it is a folder, of a folder on the disk; note what is out of reach."""
    folder, entries = root.joinpath(*at), {}
    try:
        with os.scandir(folder) as listing:
            listed = list(listing)
        if listed:
            os.lstat(listed[0])  # a folder can be listed without the right to enter it
    except OSError as error:
        _note_fault(found, _Other(folder, at, unreadable(folder, error)), is_denied=True)
        return {}
    for entry in listed:
        if not entry.is_symlink() or os.path.exists(entry):
            entries[entry.name] = entry.is_dir()
        elif not entry.name.startswith(IGNORED):
            path = folder / entry.name
            _note_fault(found, _Other(path, (*at, entry.name), dead_link(path)), is_denied=False)
    return entries


def _note_fault(found: Discovery, other: _Other, is_denied: bool) -> None:
    """Note a closed folder or a dead link. At a documented place, the reader would trip on it."""
    place = "/".join(other.names)
    is_part = place in found.reader.layout.parts.get(found.paths.get(place, ""), ())[:1]
    leads_on = not place or any(f"{path}/".startswith(f"{place}/") for path in found.paths)
    if other.fault and (is_part or (is_denied and leads_on)):
        found.refusals.append(other.fault)
    elif not any(found.documented(other.names[:end]) for end in range(1, len(other.names))):
        found.others.append(other)


def _walk(
    found: Discovery, entries: Callable[[Names], dict[str, bool]], above: tuple[Names, ...]
) -> Iterator[tuple[Names, str | None]]:
    """Yield files and folders, the nearest first, each with the documented path that it stands for.

    A part is entered only if another lies in it. An empty folder is no part.
    """

    def visible(at: Names) -> dict[str, bool]:
        return {name: kind for name, kind in entries(at).items() if not name.startswith(IGNORED)}

    waiting, entered = deque[tuple[Names, dict[str, bool]]]([((), visible(()))]), 0
    while waiting:
        at, listed = waiting.popleft()
        is_crowded = len(listed) > _CROWD and bool(found.wrapper(at) or len(listed) > 10 * _CROWD)
        for name, is_folder in sorted(listed.items()):
            names: Names = (*at, name)
            path = found.documented(names, above)
            is_wanted = path or plain_name(name) in found._words
            if is_crowded and at and not is_wanted:
                continue
            enters = is_folder and (is_wanted or (len(at) < _DEPTH and entered < _FOLDERS))
            inner = visible(names) if enters and len(at) < 2 * _DEPTH else {}
            entered += bool(enters)
            while path and inner == {name: True} and len(names) < 2 * _DEPTH:  # unpacked in itself
                names = (*names, name)
                inner = visible(names)
            yield names, path if inner or not is_folder else None
            if inner and (not path or any(one.startswith(f"{path}/") for one in found.paths)):
                waiting.append((names, inner))


def _offer(
    found: Discovery, root: Path, above: tuple[Names, ...], places: list[tuple[Names, str | None]]
) -> Discovery:
    """Return what one wrapping folder has."""
    offer, nearest = Discovery(found.source, found.kind), dict[str, int]()
    for names, path in places:
        if path and nearest.setdefault(path, len(names)) == len(names):
            offer.loose.append((path, root.joinpath(*names)))
        elif path:
            offer.rivals.append(Candidate(path, root.joinpath(*names)))
    is_usable = not found.reader.layout.lacking(found.parts() | offer.parts())
    is_settled = found.is_settled
    is_whole = is_settled or not found.absent() & offer.absent()
    sought = found.reader.layout.parts.keys() - offer.parts()
    unnamed = set[str]() if is_settled else sought - found.parts()
    fetched = {f"{file.file}.part" for file in found.reader.files if file.url}  # we continue these
    taken = {place for _, place in offer.loose}
    for names, _ in places:
        place = root.joinpath(*names)
        if place in taken or names[-1] in fetched:
            continue
        other = _Other(place, (*above[-1], *names), unusable(place))
        form = form_of(place) if place.is_file() and not other.fault else ""
        # A copy from the hub is unpacked in place, so its user has removed what is not there.
        if is_usable and form and os.path.exists(root.joinpath(MARKS, *names)):
            continue
        is_slow = form == "tar" and os.path.getsize(place) > LARGE
        # Beside a whole dataset, a tar whose name tells nothing may hold an optional part.
        if is_whole and is_slow and sought.isdisjoint(found._resembled(other) or unnamed):
            offer.unopened.append(place)
        elif form and not (is_usable and traits_of(found.kind).is_in_one_place):
            try:
                archive = _look_into(found, place, [(*start, *names[:-1]) for start in above])
                if archive.holds or (archive.has_archives and not is_whole):
                    offer.archives.append(archive)
                    continue
                offer.unopened += [place] if archive.has_archives else []
                names_inside = {part for name in members(place) for part in name.split("/")[:3]}
                other = replace(other, inside=frozenset(map(plain_name, names_inside)))
            except UserError as error:
                if form == "zip" or place.name.lower().endswith(ARCHIVES):
                    other = _Other(place, other.names, error, is_damaged=True)
        offer.others.append(other)
    return offer


def _look_into(found: Discovery, path: Path, folders: list[Names]) -> Archive:
    """Return what an archive holds, which lies in one of `folders`.

    Raises:
        UserError: it is damaged or closed.
    """
    try:
        path.open("rb").close()
    except OSError as error:
        raise unreadable(path, error) from None
    named = [(*folder, plain_name(path.name)) for folder in folders]
    above, own = (*folders, *named), found.documented((), named)
    if own and "/" in own and form_of(path) == "tar":  # as on the hub, and too large to list
        return Archive(path, above, {own: None})
    tree: dict[str, Any] = {}
    for name in members(path):
        *parents, file = [part for part in name.split("/") if part not in ("", ".")] or ["."]
        folder = tree
        for parent in parents:
            if folder.get(parent) is None:
                folder[parent] = {}
            folder = folder[parent]
        folder.setdefault(file, None)

    def entries(at: Names) -> dict[str, bool]:
        folder = tree
        for name in at:
            folder = folder[name] or {}
        return {name: inner is not None for name, inner in folder.items()}

    walked = list(_walk(found, entries, above))
    holds: dict[str, frozenset[str] | None] = {}
    where: dict[str, tuple[str, ...]] = {}
    for names, documented in walked:
        if documented:
            where[documented] = (*where.get(documented, ()), "/".join(names))
            inside = {name for name in entries(names) if not name.startswith(IGNORED)}
            holds[documented] = (holds.get(documented) or frozenset()) | inside
    has_archives = any(names[-1].lower().endswith(ARCHIVES) for names, _ in walked)
    if own and walked and not (holds or has_archives or PurePosixPath(own).suffix):
        holds[own] = frozenset(entries(()))
    return Archive(path, above, holds, has_archives, where)


def _take(found: Discovery, offers: list[Discovery], at_top: set[str], is_settled: bool) -> None:
    """Add what wrapping folders of one depth have. A part that is there already gets a rival.

    Args:
        at_top: the parts in the source itself, which complete those of any folder in it.
    """
    had, lacking = found.parts(), found.reader.layout.lacking
    adding = [one for one in offers if not is_settled and (one.parts() - had or one.archives)]
    taken = [one for one in adding if not lacking(had | one.parts())] or adding
    # Of equal copies, the unpacked one is read.
    for offer in sorted(offers, key=lambda one: bool(one.archives)):
        there = found.parts()
        if offer not in taken:
            is_dataset = not lacking(at_top | offer.parts())
            (found.rivals if is_dataset else found.unread).extend(offer.candidates())
            continue
        found.rivals += offer.rivals
        for path, place in offer.loose:
            if found.paths[path] in there:
                found.rivals.append(Candidate(path, place))
            else:
                found.loose.append((path, place))
        for archive in offer.archives:
            twice = [one for one in archive.candidates() if found.paths[one.path] in there - at_top]
            found.rivals += twice
            if archive.has_archives or len(twice) < len(archive.holds):
                found.archives.append(archive)


def _leave_spare_archives(found: Discovery) -> None:
    """Unpack nothing if no archive has a further part; else all that have anything further."""
    loose = found.parts(packed=False)
    names = {found.paths[path]: place for path, place in found.loose}

    def is_needed(archive: Archive) -> bool:
        further = {found.paths[path] for path in archive.holds} - loose
        return bool(further) or (archive.has_archives and bool(found.absent(packed=False)))

    def adds_videos(archive: Archive) -> bool:
        return any(
            inside is None or not all(os.path.exists(names[found.paths[path]] / n) for n in inside)
            for path, inside in archive.holds.items()
        )

    unpacks = any(map(is_needed, found.archives))
    used = [one for one in found.archives if unpacks and (is_needed(one) or adds_videos(one))]
    found.spare = [one for one in found.archives if one not in used]
    found.archives = used


def _contents(path: Path) -> str:
    """Return ` (with a, b)` of a folder or zip, through folders that are alone in theirs."""
    start = ""
    try:
        if path.is_dir():
            while len(names := _visible(os.listdir(path / start))) == 1:
                if not (path / start / names[0]).is_dir() or start.count("/") == _DEPTH:
                    break
                start += f"{names[0]}/"
        elif form_of(path) == "zip":
            names = _visible({"/".join(name.split("/")[:2]) for name in members(path)})
        else:
            return ""
    except OSError, UserError:
        return ""
    shown = [start + name for name in names] or ([f"an empty {start}"] if start else [])
    return f" (with {some_of(shown, _SHOWN)})" if shown else " (empty)"


def _is_filled(path: Path) -> bool:
    try:
        return path.is_file() or bool(_visible(os.listdir(path)))
    except OSError:
        return False


def _visible(names: Iterable[str]) -> list[str]:
    return sorted(name for name in names if not name.startswith(IGNORED))
