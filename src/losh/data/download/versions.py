"""Which version of a dataset's files the stage download has read, for DVC to watch.

DVC cannot depend on a source itself: it may lie behind an environment variable, be fetched later,
or be absent from a clone that has pulled the outputs. So `check` writes a version to
data/inputs/sources/<name>.json, on which download depends.
"""

from contextlib import chdir
from pathlib import Path

from losh.core.params import FolderParams, PairsParams, PublishedParams
from losh.core.reuse.digests import files_below, remembered
from losh.core.runtime.files import exists, read_json
from losh.core.runtime.progress import Progress
from losh.data.datasets.discovery import Discovery, discover
from losh.data.datasets.reader import reader_class
from losh.data.datasets.sources import (
    HUB,
    SOURCES,
    archives_in,
    configured_source,
    given_source,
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


def files_of[Own: FolderParams | PublishedParams](
    name: str, params: Own | PairsParams, sources: Path = SOURCES
) -> tuple[str, Own | PublishedParams]:
    """Return the dataset whose files a dataset reads: itself, but pairs share their clips'."""
    if not isinstance(params, PairsParams):
        return name, params
    kind = "jhmdb_sentences"
    if params.source or given_source(name, None, sources):
        return name, PublishedParams(kind=kind, source=params.source, split=params.split)
    return kind, PublishedParams(kind=kind, source=configured_source(kind), split=params.split)


def version_of(name: str, params: WithFiles, sources: Path = SOURCES) -> Version:
    """Digest the names and contents of a dataset's files; other files beside them do not count."""
    try:
        name, params = files_of(name, params, sources)
        source = given_source(name, params.source, sources)
    except UserError:  # download names the place
        return {}
    found, places = source and discover(source, params.kind), {}
    if found:
        places["given"] = found.source, _given_files(found)
    if not (found and found.root):
        unpacked = unpacked_folder(name, sources)
        places["unpacked"] = unpacked, files_below(unpacked, reader_class(params.kind).watched())
    version = {}
    for place, (root, files) in places.items():
        if files:
            with remembered(root) as digests:
                bar = Progress(files, f"read {name}", unit="file", leave=False, delay=2)
                version[place] = digests.of(bar)
    return version


def has_changed(name: str, params: WithFiles, root: Path = Path("data")) -> bool:
    """Whether a dataset's files differ from those that download read. A missing source does not."""
    if not exists(seen := root / "raw" / name / SEEN):
        return False
    read = read_json(seen, f"dvc repro download@{name}")["read"]
    with chdir(root.absolute().parent):  # sources are relative to the project
        return not version_of(name, params, Path(root.name, "sources")).items() <= read.items()


def _given_files(found: Discovery) -> list[tuple[str, str]]:
    """Return the names and paths of the archives, then of loose files by their documented paths."""
    folder = found.source.parent if found.source.is_file() else found.source
    # As in earlier releases, whose versions stay valid: all archives at the top count, or none.
    packed = (
        [*archives_in(found.source), *(a.path for a in found.archives)] if found.archives else []
    )
    archives = [(path.relative_to(folder).as_posix(), str(path)) for path in dict.fromkeys(packed)]
    loose = (
        (path + name.removeprefix(place.name), file)
        for path, place in found.loose
        for name, file in files_below(place.parent, [place.name])
    )
    return [*archives, *sorted(loose)]


def place_of(name: str, params: WithFiles) -> Path | None:
    """Return the folder or archive that the user gave for a dataset; None if there is none."""
    try:
        name, params = files_of(name, params)
        return given_source(name, params.source)
    except UserError:  # download names the place
        return None


def survey_of(name: str, params: WithFiles) -> Discovery | None:
    """Look through the source that the user gave for a dataset; None if there is none.

    Raises:
        UserError: as `given_source`.
    """
    name, params = files_of(name, params)
    source = given_source(name, params.source)
    return discover(source, params.kind) if source else None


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
