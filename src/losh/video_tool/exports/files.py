"""Find the frames and videos that an export names, wherever they lie next to it."""

import os
import re
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path, PurePosixPath

from losh.core.media.pictures import PICTURES
from losh.core.runtime.files import HIDDEN, exists
from losh.core.tables import tidy

MOVIES = (".mp4", ".mov", ".avi", ".mkv", ".webm", ".m4v", ".mpg", ".mpeg", ".wmv", ".mts", ".ts")
UPLOAD = re.compile(r"^([0-9a-f]{8}(-|__))+")
"""What Label Studio puts before a file's name."""
NUMBERED = re.compile(r"frame_(\d{6,})")
"""CVAT's name of a video file's frame, in all its formats."""
GENERIC = re.compile(
    r"/|\.\.|(jpeg)?images?|imgs?|frames?|videos|data|default"
    r"|(train(ing)?|val(id|idation)?|test(ing)?)(20\d\d)?",
    re.IGNORECASE,
)
"""Names that say nothing about which video it is."""
OF_MASKS = {"segmentationclass", "segmentationobject", "masks", "mask", "annotations", "labels"}
DEPTH = 6
"""Folders below an export that are searched."""


def informative(names: Iterable[str]) -> list[str]:
    """Return the names that may be a video's, in lower case."""
    return [tidy(name).lower() for name in names if name and not GENERIC.fullmatch(name)]


def stem_of(path: PurePosixPath | Path) -> str:
    """Return a name without the suffix of an image or a video; other dots belong to the name."""
    return path.stem if path.suffix.lower() in PICTURES + MOVIES else path.name


class Files:
    """The images and videos below a folder, but for those `excluded`."""

    def __init__(self, root: Path, excluded: set[Path]) -> None:
        self.root, self.excluded = root, excluded
        self.closed: list[PermissionError] = []
        """Of the folders that the search had to pass over. They may be unrelated to the export."""

    def find(self, wanted: PurePosixPath, subset: str, suffixes: tuple[str, ...]) -> Path | None:
        """Return the file that fits best; None if none does, or two fit equally.

        It may have another suffix, letter case or upload prefix, and more or fewer folders above
        it, but not other ones: `ride/1.jpg` is never taken for `walk/1.jpg`.

        Raises:
            PermissionError: a folder that the file or its subset names is closed.
        """
        direct = self.root / PurePosixPath(subset).parent / wanted
        if wanted.suffix.lower() in suffixes and os.path.isfile(direct):
            return direct
        folders = informative(wanted.parent.parts)
        hints = {*re.split(r"[/_.]", subset.lower()), *f"{subset}/{wanted}".lower().split("/")}
        by_folder = self._index.get(_key(wanted), {})
        for error in self.closed:
            above = Path(error.filename).relative_to(self.root).as_posix().lower().split("/")
            if above[-1] in {*hints, stem_of(wanted).lower()} and not OF_MASKS & {*above}:
                raise error
        ranked: dict[tuple[int, ...], list[Path]] = {}
        for last in (folders[-1], "") if folders else by_folder:
            for path in by_folder.get(last, ()):
                parts = {part.lower() for part in path.parent.parts}
                own = informative(path.parent.parts)
                if path.suffix.lower() in suffixes and not parts & OF_MASKS - {*folders}:
                    fit = len({*own} & {*folders}), len(parts & hints), -len(own)
                    name = path.stem == stem_of(wanted), path.name == wanted.name
                    ranked.setdefault((*fit, *name, -len(parts)), []).append(path)
        best = ranked[max(ranked)] if ranked else []
        return self.root / best[0] if len(best) == 1 else None

    def only_video(self, subset: str) -> Path | None:
        """Return the video in the folder of a subset's file or above it, if there is just one."""
        for folder in PurePosixPath(subset).parents:
            place = self.root / folder
            paths = (*place.glob("[!.]*"), *place.glob("videos/[!.]*"))
            if videos := [path for path in paths if path.suffix.lower() in MOVIES]:
                return videos[0] if len(videos) == 1 else None
        return None

    @cached_property
    def _index(self) -> dict[str, dict[str, list[Path]]]:
        """`_key` -> the last informative folder -> paths relative to the root."""
        index: dict[str, dict[str, list[Path]]] = {}
        for place, folders, names in os.walk(self.root, onerror=self._note, followlinks=True):
            folder = Path(place).relative_to(self.root)
            is_deep = len(folder.parts) >= DEPTH
            folders[:] = [name for name in folders if not (is_deep or name.startswith(HIDDEN))]
            for name in (name for name in names if "." not in name):
                try:
                    exists(Path(place, name))  # a link into a closed folder is listed as a file
                except OSError as error:
                    self._note(error)
            last = ["", *informative(folder.parts)][-1]
            for path in (
                folder / name for name in names if name.lower().endswith(PICTURES + MOVIES)
            ):
                if self.root / path not in self.excluded:
                    index.setdefault(_key(path), {}).setdefault(last, []).append(path)
        return index

    def _note(self, error: OSError) -> None:
        if isinstance(error, PermissionError):
            self.closed.append(error)


def _key(path: PurePosixPath | Path) -> str:
    """Return a file's name without what an upload changes."""
    return re.sub(r"[^\w.-]", "", tidy(UPLOAD.sub("", stem_of(path))).lower().replace(" ", "_"))
