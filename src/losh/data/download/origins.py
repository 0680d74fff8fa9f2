"""Say where each part of a dataset comes from, and refuse a part with two different candidates."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from losh.core.dataset_traits import traits_of
from losh.core.runtime.progress import say_status
from losh.data.datasets.discovery import Discovery
from losh.data.datasets.duplicate_parts import Candidate, require_agreeing, require_copy
from losh.errors import some_of

_SHOWN = 8
"""Places that a note names."""


def say_origins(
    found: Discovery, whole: Discovery, unpacked: Sequence[tuple[Path, Discovery]]
) -> None:
    """Print a line for each part that is read, and notes on the candidates that are not.

    Args:
        found: the discovery of the source.
        whole: the same with the files of its archives, as they are linked.
        unpacked: each archive, and the discovery of the folder that it was unpacked into.

    Raises:
        UserError: two candidates differ, unless one is the user's and the other an archive's.
    """
    surveys = [found, *(inner for _, inner in unpacked)]
    for one in surveys:
        one.require_equal_rivals(by_size=False)
    archives = {inner.source: archive for archive, inner in unpacked}
    loose = [Candidate(*one) for one in found.loose]
    packed = [_named(Candidate(*one), archives) for inner in surveys[1:] for one in inner.loose]
    layout, linked = found.reader.layout, dict(whole.loose)
    unread = [_named(one, archives) for inner in surveys for one in (*inner.rivals, *inner.unread)]
    unread += [one for archive in found.spare for one in archive.candidates()]
    lines: list[str] = []
    for part, paths in layout.parts.items():
        preferred = (path for path in (*layout.variants, *paths) if path in paths)
        path = next((one for one in preferred if one in linked), None)
        if path is None:
            continue
        own, others = ([one for one in side if one.path == path] for side in (loose, packed))
        require_agreeing(own)
        require_agreeing(others, {name for one in own if others for name in one.files})
        for side, read in ((loose, own), (packed, others)):
            for other in (one for one in side if one.path in paths and one.path != path):
                if {path, other.path}.isdisjoint(layout.variants):
                    require_copy(other, read)
                unread.append(other)
        lines += _lines(part, own, others)
        taken = {one.place.resolve() for one in (*own, *others)}
        unread = [one for one in unread if one.place.resolve() not in taken]
    unread = [one for one in unread if one.place not in archives.values()]
    if places := sorted({str(one) for one in unread if found.paths[one.path] in layout.parts}):
        lines.append(f"note: also found, and not read: {some_of(places, _SHOWN)}")
    is_given = traits_of(found.kind).is_in_one_place and found.root == found.source
    if not (whole.missing() or is_given):  # with a missing part, nothing is read yet
        for line in lines:
            (print if line.startswith("note:") else say_status)(line)


def _lines(part: str, own: list[Candidate], packed: list[Candidate]) -> Iterator[str]:
    """Name the places whose files are read. The user's own come before an archive's."""
    read = own + [
        one for one in packed if not own or set(one.files).difference(*(x.files for x in own))
    ]
    yield f"{part}: read from {' and '.join(map(str, read))}"
    for mine in own:
        for one in packed:
            if count := len(list(mine.differing(one))):
                yield f"note: {count:,} file(s) of {mine} differ from {one}; yours are read"


def _named(candidate: Candidate, archives: Mapping[Path, Path]) -> Candidate:
    """Call what was unpacked by its archive, as if that were a folder."""
    place = candidate.place
    for store, archive in reversed(list(archives.items())):  # inner archives first
        if place.is_relative_to(store):
            place = archive / place.relative_to(store)
    return replace(candidate, origin=str(place))
