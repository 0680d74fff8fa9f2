"""Which version of a dataset's files the stage download has read, for DVC to watch.

DVC cannot depend on a source itself: it may lie behind an environment variable, be fetched later,
or be absent from a clone that has pulled the outputs. So `check` writes a version to
data/inputs/sources/<name>.json, on which download depends.
"""

from pathlib import Path

from losh.core.params import FolderParams, PairsParams, PublishedParams
from losh.core.reuse.digests import files_below, remembered
from losh.core.runtime.progress import Progress
from losh.data.datasets.folder import CLASS, MASKS, TABLE, VIDEOS
from losh.data.datasets.reader import reader_class
from losh.data.datasets.sources import (
    HUB,
    SOURCES,
    archives_in,
    configured_source,
    given_source,
    needs_unpacking,
    packed_parts,
    unpacked_folder,
)
from losh.errors import UserError

SEEN = "source.json"
"""In data/raw/<name>: `checked`, the version by which DVC knows the run, and `read`, that of the
files once download had fetched and unpacked them."""
Version = dict[str, str]
"""Digests: `given`, of the user's files or archives; `unpacked`, of what came out of those. What
does not exist is left out."""
WithFiles = FolderParams | PairsParams | PublishedParams


def files_of(
    name: str, params: PublishedParams | PairsParams, sources: Path = SOURCES
) -> tuple[str, PublishedParams]:
    """Return the published dataset whose files a dataset reads: pairs share their clips'."""
    if isinstance(params, PublishedParams):
        return name, params
    kind = "jhmdb_sentences"
    if params.source or given_source(name, None, sources):
        return name, PublishedParams(kind=kind, source=params.source, split=params.split)
    return kind, PublishedParams(kind=kind, source=configured_source(kind), split=params.split)


def version_of(name: str, params: WithFiles, sources: Path = SOURCES) -> Version:
    """Digest the names and contents of a dataset's files; other files beside them do not count."""
    try:
        if not isinstance(params, FolderParams):
            name, params = files_of(name, params, sources)
        source = given_source(name, params.source, sources)
    except UserError:  # download names the place
        return {}
    parts, places = reader_class(params.kind).watched(), {}
    if source is not None:
        packed = archives_in(source) if needs_unpacking(source, params.kind) else []
        archives = [(path.name, str(path)) for path in packed]
        for path in packed_parts(source, params.kind):
            archives.append((path.relative_to(source).as_posix(), str(path)))
        places["given"] = source, [*archives, *files_below(source, parts)]
    if params.kind != "folder" and (source is None or archives):
        unpacked = unpacked_folder(name, sources)
        places["unpacked"] = unpacked, files_below(unpacked, parts)
    version = {}
    for place, (root, files) in places.items():
        if files:
            with remembered(root) as digests:
                bar = Progress(files, f"read {name}", unit="file", leave=False, delay=2)
                version[place] = digests.of(bar)
    return version


def place_of(name: str, params: WithFiles) -> Path | None:
    """Return the folder or archive that the user gave for a dataset; None if there is none."""
    try:
        if not isinstance(params, FolderParams):
            name, params = files_of(name, params)
        return given_source(name, params.source)
    except UserError:  # download names the place
        return None


def lacking_parts(name: str, params: WithFiles) -> list[str]:
    """Return the missing or empty parts without which download refuses a source that exists."""
    source, reader = place_of(name, params), reader_class(params.kind)
    if source is None or needs_unpacking(source, params.kind):
        return []
    if params.kind == "folder":
        needed = ([TABLE, CLASS], [VIDEOS], [MASKS])
        return [paths[0] for paths in needed if not files_below(source, paths)]
    parts = reader.layout.parts
    filled = {part for part, paths in parts.items() if files_below(source, paths)}
    groups = (
        [parts[part][0] for part in one if part not in filled] for one in reader.layout.groups
    )
    return min(groups, key=len)


def can_be_fetched(name: str, params: WithFiles) -> bool:
    """Whether download gets a dataset's files without help."""
    if isinstance(params, FolderParams):
        return False
    try:
        name, params = files_of(name, params)
        given_source(name, params.source)
    except UserError:
        return False
    files = [file for file in reader_class(params.kind).files if not file.optional]
    return (params.source or "").startswith(HUB) or bool(files and all(f.url for f in files))
