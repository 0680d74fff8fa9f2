"""Find a dataset's files, and open the datasets that the download stage has prepared.

The files stay where the user has them; data/raw/<name> holds only what download wrote about them.
"""

import csv
import os
import re
from collections.abc import Iterable
from dataclasses import replace
from functools import cache, lru_cache
from pathlib import Path
from typing import Any

from losh.core.configuration import read_yaml
from losh.core.media.pictures import PICTURES
from losh.core.reuse.digests import remembered
from losh.core.runtime.files import (
    exists,
    is_file,
    paths_below,
    read_json,
    resolve_in_repo,
    write_json,
)
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import SCRATCH
from losh.data.datasets.archives import ARCHIVES
from losh.data.datasets.discovery import dead_link, discover, unreadable
from losh.data.datasets.reader import DatasetReader, Video, reader_class
from losh.errors import UserError

SOURCES = Path("data/sources")
HUB = "hf://datasets/"
"""Of a `source` on the Hugging Face hub, which download fetches into data/sources/NAME."""
FILES = "files.json"
"""In data/raw/<name>: video -> folder -> its files' names, joined by slashes."""
MISSING = "missing_videos"
"""In dataset.json and the frames' index, if there are any: split -> `missing` and `listed`."""


def variable_of(name: str) -> str:
    """Return the environment variable of a dataset: LOSH_A2D_SENTENCES for a2d_sentences."""
    return "LOSH_" + re.sub(r"\W", "_", name).upper()


def archives_in(source: Path) -> list[Path]:
    """Return the files named like archives: the source itself, or those directly in it."""
    paths = [source] if source.is_file() else sorted(source.iterdir())
    return [path for path in paths if path.name.lower().endswith(ARCHIVES) and path.is_file()]


def unpacked_folder(name: str, sources: Path = SOURCES) -> Path:
    """Return where the download stage unpacks a dataset's archives."""
    return resolve_in_repo(sources.parent / f"{sources.name}-unpacked" / name)


def given_source(name: str, configured: str | None, sources: Path = SOURCES) -> Path | None:
    """Return the folder or archive that the user gave; None if there is none.

    The environment variable comes first, then params.yaml, then data/sources/<name>.

    Raises:
        UserError: the variable or params.yaml names something that does not exist, or the place is
            a dead link or closed to us.
    """
    for origin, given in (
        (variable_of(name), os.environ.get(variable_of(name))),
        (f"datasets.{name}.source", configured),
    ):
        if given and not given.startswith(HUB):
            source = _reached(Path(given).expanduser())
            if not source.exists():
                raise UserError(
                    f"{origin} names {given}, which does not exist",
                    "Give the folder or the archive of the dataset",
                )
            return source
    source = _reached(sources / name)
    try:
        names = os.listdir(source) if source.is_dir() else []
    except OSError as error:
        raise unreadable(source, error) from None
    return source if source.is_file() or any(name[0] != "." for name in names) else None


def _reached(path: Path) -> Path:
    """Resolve a user's path, unless it leads through a dead link or a closed folder."""
    if fault := dead_link(path) or dead_link(resolve_in_repo(path)):
        raise fault
    return resolve_in_repo(path)


def source_of(name: str, kind: str) -> Path:
    """Return the folder with a downloaded dataset's files, for later stages.

    Raises:
        UserError: the dataset is in none of the places, or its archives are not unpacked.
    """
    source, unpacked = given_source(name, configured_source(name)), unpacked_folder(name)
    if source is not None:
        found = discover(source, kind)
        if found.refusals:
            raise found.refusals[0]
        found.require_equal_rivals()
        if found.root and (found.loose or not archives_in(source)):
            return found.root
    if is_assembled(unpacked):
        return unpacked
    if source is not None:
        raise UserError(
            f"the files of {name} in {source} are not unpacked and linked yet",
            f"Run `dvc repro -f download@{name}`",
        )
    raise UserError(
        f"the files of {name} are in none of: {variable_of(name)}, datasets.{name}.source, "
        f"{SOURCES / name}, {unpacked}",
        "Put them into one of these places (docs/reference/datasets.md says what to fetch)",
    )


def is_assembled(unpacked: Path) -> bool:
    """Whether the download stage has put a dataset's layout together in its `unpacked_folder`."""
    return any(paths_below(unpacked))


def configured_source(name: str) -> str | None:
    """Return `source` of the dataset in params.yaml; None where a reader is used without one."""
    try:
        return read_yaml(Path("params.yaml"))["datasets"][name]["source"]
    except UserError, TypeError, KeyError:
        return None


def open_reader(raw: Path) -> DatasetReader:
    """Open the reader of a dataset that the download stage has prepared in data/raw/<name>.

    It is opened once per process, since workers ask for it once per video.

    Raises:
        UserError: data/raw/<name> is missing or not complete, or a dataset's source has gone.
    """
    try:
        stamp = (raw / "dataset.json").stat().st_mtime_ns
    except FileNotFoundError:
        raise UserError(
            f"{raw / 'dataset.json'} is missing", f"Make it with `dvc repro download@{raw.name}`"
        ) from None
    return _open(raw.absolute(), stamp)


@lru_cache(maxsize=4)
def _open(raw: Path, stamp: int) -> DatasetReader:
    made_by = f"dvc repro download@{raw.name}"
    dataset = read_json(raw / "dataset.json", made_by)
    name, kind = dataset["name"], dataset["kind"]
    record = read_json(raw / "record.json", made_by) if exists(raw / "record.json") else None
    root = raw if dataset["media"] == "embedded" else source_of(dataset.get("files_of", name), kind)
    return reader_class(kind)(name, kind, root, record)


def downloaded_videos(raw: Path) -> list[Video]:
    """Return the videos that the download stage found.

    Some readers list the files that exist. A video that has fewer than it had is `lacking`.

    Raises:
        UserError: a video is no longer in the published tables, or `raw` has an earlier format.
    """
    reader = open_reader(raw)
    again = f"`dvc repro -f download@{reader.name}`"
    if not is_file(raw / "videos.csv"):
        raise UserError(f"{raw} has an earlier format", f"Make it again with {again}")
    with (raw / "videos.csv").open(newline="", encoding="utf-8") as file:
        counts = {row["video"]: int(row.get("files", 0)) for row in csv.DictReader(file)}
    listed = {video.video: video for video in (reader.videos() if counts else ())}
    # Long, and so read only after a loss. Earlier releases did not write it.
    had: Any = cache(lambda: read_json(raw / FILES, again) if is_file(raw / FILES) else {})
    videos = []
    for name, count in counts.items():
        if name not in listed:
            raise UserError(
                f"{reader.root} no longer lists the video {name}",
                f"Check the dataset again with {again}",
            )
        video = listed[name]
        if (lost := count - len(list(video.files))) > 0:
            what = f"video {name} in {reader.root} has lost {lost} file(s) since the stage download"
            if gone := _gone(had().get(name, {}), reader.root):
                what += f": {', '.join(gone[:3])}{', ...' if len(gone) > 3 else ''}"
            video = replace(video, lacking=what, advice=f"Restore them, or run {again}")
        videos.append(video)
    return videos


def video_versions(root: Path, videos: Iterable[Video], scratch: Path = SCRATCH) -> dict[str, str]:
    """Return video -> the digest of the names and contents of its files, which lie in `root`."""
    with remembered(root, scratch) as digests:
        return {v.video: digests.of((path.name, path) for path in v.files) for v in videos}


def footage_digests(root: Path, videos: Iterable[Video], scratch: Path = SCRATCH) -> dict[str, str]:
    """Return video -> the digest of its frames' files, whatever their names, order and masks.

    A video that is made of several recordings has none: one digest cannot stand for each of them.
    """
    with remembered(root, scratch) as digests:
        return {
            video.video: fingerprint(sorted(digests.of([("", path)]) for path in files))
            for video in videos
            if len(video.sources) < 2 and (files := _footage_files(video))
        }


def _footage_files(video: Video) -> list[Path]:
    if video.suffix or not video.media.is_dir():
        return [*video.frame_files]
    names = {*video.frame_names}  # a user's folder of frames may hold notes and labels too
    return [x for x in video.media.iterdir() if x.stem in names and x.suffix.lower() in PICTURES]


def list_files(raw: Path, root: Path, videos: Iterable[Video]) -> None:
    """Write which files the videos have, so that `downloaded_videos` can name a lost one."""
    listed = {}
    for video in videos:
        names: dict[Path, list[str]] = {}
        for path in video.files:
            names.setdefault(path.parent, []).append(path.name)
        listed[video.video] = {os.path.relpath(at, root): "/".join(names[at]) for at in names}
    write_json(raw / FILES, listed)


def _gone(folders: dict[str, str], root: Path) -> list[str]:
    """Return those of a video's entry in FILES that no longer exist."""
    files = (f"{folder}/{name}" for folder, names in folders.items() for name in names.split("/"))
    return [file for file in files if not exists(root / file)]
