"""Masks as PNG files: their names by benchmark, and how they are written and read.

Every expression has `VIDEO/EXPRESSION/FRAME.png`, as the scorers of Refer-YouTube-VOS and MeViS
read it. DAVIS's scorer reads label maps instead, `SET/VIDEO/FRAME.png`.
"""

import io
import json
import os
import unicodedata
import zipfile
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cache, cached_property, lru_cache
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import Any

import cv2
import numpy as np
import pandas as pd
from PIL import Image

from losh.core.dataset_traits import traits_of
from losh.core.media.images import open_image
from losh.core.media.masks import Rle, encode_mask
from losh.core.media.pictures import frame_count, read_labels
from losh.core.media.tiffs import TIFFS
from losh.core.reuse.digests import files_below
from losh.core.runtime.files import OpenFiles, add_to_zip, atomic_write
from losh.core.runtime.limits import check_size
from losh.core.runtime.manifests import Manifest, read_manifest
from losh.core.runtime.user_files import parse_json, read_limited
from losh.errors import UserError, reason
from losh.evaluate.mask_pixels import THRESHOLD, is_soft, values_of
from losh.evaluate.run_lengths import OF_PREDICT, Coded, decode_run_lengths, read_run_lengths

MASKS_ZIP = "masks.zip"
"""In data/evaluate/D, with `evaluate.write_masks`."""
SUBMISSION_ZIP = "submission.zip"
LAYOUT = "VIDEO/EXPRESSION/FRAME.png"
_FOLDERS = {"youtube_vos": "Annotations/", "davis": "expressions/"}
_PALETTE = [label * step % 256 for label in range(256) for step in (203, 89, 47)]
_UNREADABLE = (
    *(OSError, EOFError, RuntimeError, SyntaxError, ValueError),
    *(zipfile.BadZipFile, zlib.error),
)
_MARK = b"losh predict"
"""Near the start of each PNG and TIFF file that the command writes."""
_Parts = tuple[str, ...]


class Closed(UserError):
    """Masks may be there, but not for this user. They never count as empty."""

    def __init__(self, path: object, error: OSError) -> None:
        super().__init__(f"{path} cannot be read ({reason(error)})", "Get permission to read it")
        self.path = Path(str(path))


@dataclass(frozen=True)
class MaskNames:
    """The file names of one dataset's masks.

    A `row` is anything with `video`, `expression_set` and `expression_id`; `t` counts from 0.
    """

    index: dict[str, Any]
    """Of the dataset's stored frames."""

    @property
    def folder(self) -> str:
        """The folder above the videos in a written zip, with its slash."""
        return _FOLDERS.get(self._benchmark, "")

    @property
    def is_for_server(self) -> bool:
        """Whether the benchmark's server takes a zip of these names."""
        return self._benchmark in ("youtube_vos", "mevis")

    @property
    def _benchmark(self) -> str:
        """The protocol whose published names the masks have, if any."""
        return self.index["protocol"] if traits_of(self.index["kind"]).is_benchmark else ""

    def expression(self, row: Any) -> str:
        """Return VIDEO/EXPRESSION. Only DAVIS numbers the expressions of each set anew."""
        if self.index["protocol"] == "davis" and row.expression_set:
            return f"{row.video}/{row.expression_set}_{row.expression_id}"
        return f"{row.video}/{row.expression_id}"

    def frame(self, video: str, t: int) -> str:
        """Return the name of a frame's picture, or else that of its annotation's file."""
        if names := self.index["videos"][video]["frame_names"]:
            return names[t]
        counts_from_one = self._benchmark == "a2d"
        return f"{t + 1 if counts_from_one else t:05d}"

    def mask(self, row: Any, t: int) -> str:
        """Return the name of an expression's mask, without `folder`."""
        return f"{self.expression(row)}/{self.frame(row.video, t)}.png"

    def label_map(self, expression_set: str, video: str, t: int) -> str:
        """Return the name of one of DAVIS's label maps."""
        return f"{expression_set}/{video}/{self.frame(video, t)}.png"


def mask_png(mask: np.ndarray) -> bytes:
    """Encode a mask, bool [H, W], as an 8-bit grey PNG of 0 and 255."""
    # Run lengths suit masks, and a search for each row's filter would take four times as long. All
    # are given, lest another OpenCV's defaults change the bytes.
    options = [cv2.IMWRITE_PNG_COMPRESSION, 1, cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_NONE]
    options += [cv2.IMWRITE_PNG_STRATEGY, cv2.IMWRITE_PNG_STRATEGY_RLE]
    return cv2.imencode(".png", mask.astype(np.uint8) * 255, options)[1].tobytes()


def label_png(labels: np.ndarray) -> bytes:
    """Encode a label map, uint8 [H, W], as an indexed PNG."""
    image, file = Image.fromarray(labels), io.BytesIO()
    image.putpalette(_PALETTE)
    image.save(file, "PNG")
    return file.getvalue()


def manifests_of(index: dict[str, Any], table: pd.DataFrame) -> dict[str, Manifest]:
    """Return what each video's folder in masks.zip holds: its folders' sentences and objects.

    A benchmark with a server gets none: its ids are fixed, and its zip may be uploaded.
    """
    names, manifests = MaskNames(index), dict[str, Manifest]()
    for row in () if names.is_for_server else table.itertuples():
        video, _, folder = (names.folder + names.expression(row)).rpartition("/")
        manifest = manifests.setdefault(video, Manifest({}))
        manifest.sentences[folder], manifest.objects[folder] = row.text, row.instance
    return manifests


def _manifest_name(output: PurePosixPath) -> str:
    return f"{output.with_name(f'.{output.name}')}.sha256"


def merge_submissions(
    parts: Iterable[Path], path: Path, manifests: Mapping[str, Manifest] | None = None
) -> None:
    """Join the PNG files of any number of zips into one, ordered by name, one entry at a time.

    Args:
        manifests: see `manifests_of`. Those of videos with masks are added.
    """
    opened = lru_cache(maxsize=64)(zipfile.ZipFile)  # a process may not open thousands of files
    sources = {name: part for part in parts for name in opened(part).namelist()}
    with atomic_write(path) as whole, zipfile.ZipFile(whole, "w") as target:
        for name in sorted(name for name in sources if name.endswith(".png")):
            add_to_zip(target, name, opened(sources[name]).read(name))
        videos = {name.rsplit("/", 2)[0] for name in sources}
        for video, manifest in sorted((manifests or {}).items()):
            if video in videos:
                data = json.dumps(vars(manifest)).encode()
                add_to_zip(target, _manifest_name(PurePosixPath(video)), data)
    opened.cache_clear()


class MaskFiles:
    """The masks in a folder, a zip or a JSON file, each found as if it were a PNG file.

    Any folders may lie above the videos, such as `Annotations/`. If one has the dataset's name,
    only its files count.

    Args:
        index: of the dataset's stored frames.

    Raises:
        UserError: the path cannot be read, or holds no masks.
    """

    def __init__(self, path: Path, index: dict[str, Any] | None = None) -> None:
        self.path, self._index = path, index or {"name": "", "videos": {}}
        self._is_own = bool(index and traits_of(index["kind"]).has_own_labels)
        self._zips = None if path.is_dir() else OpenFiles(zipfile.ZipFile)
        self._videos = {_parts_of(video)[-1]: video for video in self._index["videos"]}
        self._codes: dict[str, tuple[str, Coded]] = {}
        """An entry's name -> its JSON file, and the entry."""
        self._pages: dict[str, tuple[str, int]] = {}
        """The name of a frame in a TIFF of a whole video -> that file, and the frame."""
        self._faults: dict[str, UserError] = {}
        """Of JSON files that give no masks, by their names without the suffix."""
        self._manifest = cache(self._read_manifest)
        self._folders: dict[_Parts, dict[str, list[str]]] = {}
        self._below: dict[_Parts, set[str]] = {}
        self.names = self._list()
        if not self.names:
            self.refuse_unreadable(self._faults.keys() & self._videos.keys())
            advice = f"Name a model file, a JSON file of run lengths, or masks as {LAYOUT}"
            raise UserError(f"{path} holds no PNG file", f"{advice}. {OF_PREDICT}")
        paths = {name: self._path_of(name) for name in self.names}
        if self._is_own:
            paths = self._from_videos_on(paths)
        else:
            paths = {n: x for n, x in paths.items() if self._index["name"] in x[:-3]} or paths
            self.names = [*paths]
        for name, parts in paths.items():
            for start in range(1 if self._is_own else len(parts) - 1):
                folder = parts[start:-1]
                self._folders.setdefault(folder, {}).setdefault(parts[-1], []).append(name)
                self._below.setdefault(folder[:-1], set()).add(folder[-1])

    def _list(self) -> list[str]:
        """Return the names of all pictures, and of the entries of JSON files."""
        if self._zips and self.path.suffix.lower() == ".json":
            self._zips, entries = None, read_run_lengths(self.path, None, self._index["videos"])
            self._codes = {name: ("", entry) for name, entry in entries.items()}
            return [*self._codes]
        try:
            if self._zips:
                names = self._zips.get(self.path).namelist()
            else:
                names = [name.removeprefix("./") for name, _ in files_below(self.path, ["."])]
        except PermissionError as error:
            raise Closed(self.path, error) from None
        except _UNREADABLE as error:
            what = f"{self.path} cannot be read as a zip ({reason(error)})"
            raise UserError(what, "Copy it again, or name the unpacked folder") from None
        if {"expressions.csv", "class.txt"} & {*names} and "videos" in {
            name.partition("/")[0] for name in names
        }:
            advice = f"Name its masks/, if that numbers the objects as your labels do. {OF_PREDICT}"
            raise UserError(f"{self.path} is a folder of own data, not one of masks", advice)
        names = [name for name in names if "__MACOSX" not in name]
        ends = (".png", *TIFFS) if self._is_own or not self._videos else (".png",)
        pictures = [name for name in names if name.lower().endswith(ends)]
        for file in names if self._is_own or not pictures else ():
            if file.lower().endswith(".json"):
                self._add_entries(file)
        return [*pictures, *self._codes]

    def _add_entries(self, file: str) -> None:
        above = file[: file.rfind("/") + 1]
        try:
            entries = read_run_lengths(self.path / file, self._bytes(file), self._index["videos"])
        except UserError as error:  # it may be any other file
            self._faults[_parts_of(file[: -len(".json")])[-1]] = error
            return
        for name, entry in entries.items():
            # Two files may be of one video, which must show.
            unique = f"{file}/{name}" if above + name in self._codes else above + name
            self._codes[unique] = file, entry

    @staticmethod
    def _path_of(name: str) -> _Parts:
        return _parts_of(name.rpartition(".")[0])

    def _from_videos_on(self, paths: dict[str, _Parts]) -> dict[str, _Parts]:
        """Cut the paths of a user's videos to VIDEO/[FOLDER/]FRAME, and leave out all others.

        Videos, sentences and frames may all be named by numbers, so a path's end does not tell.
        """
        starts = {}
        for name, parts in paths.items():
            places = range(max(len(parts) - 3, 0), len(parts))
            if (start := next((n for n in places if parts[n] in self._videos), None)) is not None:
                starts[name] = start
        starts = {n: x for n, x in starts.items() if self._index["name"] in paths[n][:x]} or starts
        top = min(starts.values(), default=0)
        cut = {
            n: paths[n][x:] for n, x in starts.items() if x == top or not paths[n][x].isdecimal()
        }
        # `losh predict` may write a video's masks, run lengths and overlay side by side.
        ranks = {name: (len(parts) == 1, name in self._codes) for name, parts in cut.items()}
        best = {cut[name][0]: ranks[name] for name in sorted(cut, key=ranks.__getitem__)[::-1]}
        found = {}
        for name, parts in cut.items():
            if ranks[name] != best[parts[0]]:
                continue
            if len(parts) > 1:
                found[name] = parts
                continue
            video = self._videos[parts[0]]
            count = self._index["videos"][video]["num_frames"]
            for t in range(count) if count == 1 or name.lower().endswith(TIFFS) else ():
                page = name if count == 1 else f"{name}, frame {t}"
                self._pages[page] = name, t
                found[page] = (*parts, *_parts_of(MaskNames(self._index).frame(video, t)))
        return found

    def stems(self, folder: str) -> set[str]:
        """Return the names, without suffix, of the files in a folder."""
        return {*self._folders.get(_parts_of(folder), ())}

    def subfolders(self, folder: str) -> set[str]:
        """Return the names of the folders of masks in a folder."""
        return self._below.get(_parts_of(folder), set())

    def has(self, video: str) -> bool:
        """Whether there is any file of a video."""
        return _parts_of(video) in self._below or _parts_of(video) in self._folders

    def mentions(self, videos: Iterable[str]) -> bool:
        """Whether a folder or file has the name of one of these videos.

        Raises:
            UserError: none has, but a folder cannot be read.
        """
        parts = {part for name in self.names for part in self._path_of(name)}
        if not (found := any(_parts_of(video)[-1] in parts for video in videos)):
            self.refuse_unreadable()
        return found

    def refuse_unreadable(self, videos: Iterable[str] = ()) -> None:
        """Raise a UserError if a closed folder, or a JSON file of these videos, may hide masks."""
        for video in videos:
            if video in self._faults and not self.has(video):
                raise self._faults[video]
        for error in (*self._closed, *self._faults.values()):
            if isinstance(error, Closed):
                raise error

    def require_open(self, videos: Iterable[str]) -> None:
        """Raise a UserError if a folder of one of these videos cannot be read."""
        names = {*videos}
        for error in self._closed:
            if names & {*error.path.parts[len(self.path.parts) :]}:
                raise error

    @cached_property
    def _closed(self) -> list[Closed]:
        errors, seen = list[OSError](), set[str]()
        for folder, below, files in os.walk(self.path, onerror=errors.append, followlinks=True):
            if (real := os.path.realpath(folder)) in seen:
                below.clear()
                continue
            seen.add(real)
            below[:] = [name for name in below if not name.startswith((".", "lost+found"))]
            for name in files:  # a link into a closed folder passes for a file
                try:
                    os.stat(os.path.join(folder, name))
                except OSError as error:
                    errors.append(error)
        return [Closed(x.filename, x) for x in errors if isinstance(x, PermissionError)]

    def find(self, name: str) -> str | None:
        """Return the file that has the name FOLDER/FRAME.png, if there is one.

        Raises:
            UserError: there are several.
        """
        parts = self._path_of(name)
        found = self._folders.get(parts[:-1], {}).get(parts[-1], [])
        if len(found) > 1:
            raise UserError(
                f"{self.path} holds one mask twice, as {found[0]} and {found[1]}",
                "Name the folder of one method's masks",
            )
        return found[0] if found else None

    def _first(self, folder: str) -> str:
        """Return any file of a folder; "" if it has none."""
        return next(iter(self._folders.get(_parts_of(folder), {}).values()), [""])[0]

    def sentence(self, folder: str) -> str:
        """Return the sentence that a JSON file or a manifest records for a folder; else ""."""
        if (file := self._first(folder)) in self._codes:
            return self._codes[file][1].sentence
        if not (path := PurePosixPath(file).parent).name:
            return ""
        if "/" in folder:
            listed = self._manifest(path.parent).get("sentences", {}).get(path.name, "")
            if listed or path.name.isdecimal():
                return listed
        sentences = self._manifest(path).get("sentences", {})
        return sentences.get("1", "") if len(sentences) == 1 else ""

    def recorded_object(self, folder: str) -> str:
        """Return the object that a folder of masks.zip was scored against; else ""."""
        path = PurePosixPath(file := self._first(folder)).parent
        if file in self._codes or "/" not in folder:
            return ""
        return self._manifest(path.parent)["objects"].get(path.name, "")

    def has_prompt(self, folder: str) -> bool:
        """Whether a folder's `sentence` may stand inside a prompt."""
        file = self._first(folder)
        return file in self._codes and self._codes[file][1].form == "results"

    def is_ours(self, folder: str) -> bool:
        """Whether `losh predict` wrote a folder, with its own numbers for sentences and objects."""
        if (file := self._first(folder)) in self._codes:
            source, entry = self._codes[file]
            has_tracks = (
                entry.form == "objects" and self._manifest(PurePosixPath(source))["objects"]
            )
            return entry.form == "predict" or bool(has_tracks)
        with suppress(UserError):  # reading the mask says why
            return bool(file) and _MARK in self._bytes(self._pages.get(file, [file])[0])[:1024]
        return False

    def _read_manifest(self, output: PurePosixPath) -> Mapping[str, dict[str, str]]:
        if not self._zips:
            return vars(read_manifest(self.path / output))
        with suppress(UserError, KeyError, ValueError, TypeError):
            stored = dict(parse_json(self._bytes(_manifest_name(output)), ""))
            return {"objects": {}} | {key: dict(value) for key, value in stored.items()}
        return {"objects": {}}

    def mask(self, name: str, size: tuple[int, int]) -> np.ndarray:
        """Read a mask, bool [H, W]: all that is not 0, black or transparent.

        Raises:
            UserError: as `values`, or the file holds probabilities or several labels.
        """
        values = self.values(name, size)
        mask = values != 0
        if (values[mask] != values.max()).any():
            advice = "Save each sentence's object alone, with 0 for the background and 255 for it"
            raise UserError(
                f"{self.path}: {name} is not a binary mask: it has several values besides 0",
                THRESHOLD if is_soft(values) else advice,
            )
        return mask

    def values(self, name: str, size: tuple[int, int], by_index: bool = False) -> np.ndarray:
        """Read a number for each pixel, [H, W]; see `values_of`.

        Raises:
            UserError: it is missing, damaged, or not of `size` (H, W).
        """
        if (file := self._found(name)) in self._codes:
            code = self._codes[file][1].code
            return decode_run_lengths(code, size, f"{self.path}: {file[:-4]}") * np.uint8(255)
        if not self.is_tiff(name):
            return values_of(self._image(file, size), f"{self.path}: {name}", by_index)
        source, t = self._pages.get(file, (file, 0))
        video = self._index["videos"][self._videos[self._path_of(name)[0]]]
        wanted = video["num_frames"] if file in self._pages else 1
        with self._on_disk(source) as path:
            if (count := frame_count(path)) != wanted:
                what = f"{self.path}: {source} has {count} frame(s), not {wanted}"
                raise UserError(what, "Save one TIFF with all frames, or one file for each")
            (labels,) = read_labels(path, [t])
        self._require_size(source, labels.shape, size)
        return labels

    def is_tiff(self, name: str) -> bool:
        """Whether a mask that is there lies in a TIFF."""
        file = self._found(name)
        return self._pages.get(file, [file])[0].lower().endswith(TIFFS)

    def objects(self, name: str, size: tuple[int, int]) -> dict[str, Rle] | None:
        """Read the masks of a frame by object, if a JSON file names them so; raise as `values`."""
        file = self._found(name)
        if file not in self._codes or (entry := self._codes[file][1]).form != "objects":
            return None
        where = f"{self.path}: {file[:-4]}"
        return {n: encode_mask(decode_run_lengths(x, size, where)) for n, x in entry.code.items()}

    def pixels(self, name: str, size: tuple[int, int]) -> np.ndarray:
        """Read a file's values, of an indexed PNG the indices: [H, W] or [H, W, channels].

        Raises:
            UserError: as `values`.
        """
        file = self._found(name)
        return (
            self.values(name, size) if file in self._codes else np.asarray(self._image(file, size))
        )

    def _found(self, name: str) -> str:
        if (file := self.find(name)) is None:
            raise UserError(f"{self.path} lacks {name}")
        return file

    def _bytes(self, file: str) -> bytes:
        try:
            if not self._zips:
                return read_limited(self.path / file)
            archive = self._zips.get(self.path)
            check_size(f"{self.path}: {file}", archive.getinfo(file).file_size)
            return archive.read(file)
        except PermissionError as error:
            raise Closed(self.path / file, error) from None
        except _UNREADABLE as error:
            what = f"{self.path}: {file} cannot be read ({reason(error)})"
            raise UserError(what, "Save or copy it again") from None

    @contextmanager
    def _on_disk(self, file: str) -> Iterator[Path]:
        """Yield the path of a file, or of a copy of one in the zip."""
        if not self._zips and os.access(self.path / file, os.R_OK):
            yield self.path / file
            return
        with TemporaryDirectory(prefix="losh-") as folder:
            (copy := Path(folder, PurePosixPath(file).name)).write_bytes(self._bytes(file))
            yield copy

    def _image(self, file: str, size: tuple[int, int]) -> Image.Image:
        try:
            with open_image(self._bytes(file), f"{self.path}: {file}", ["PNG"]) as image:
                self._require_size(file, (image.height, image.width), size)
                return image.convert("L") if image.mode == "1" else image.copy()
        except _UNREADABLE:
            what = f"{self.path}: {file} cannot be read as a PNG file"
            raise UserError(what, "Save or copy it again") from None

    def _require_size(self, file: str, found: tuple[int, ...], size: tuple[int, int]) -> None:
        if found != tuple(size):
            raise UserError(
                f"{self.path}: {file} is {found[1]} x {found[0]} px, but its annotation is "
                f"{size[1]} x {size[0]}",
                "Save the masks at the annotation's size",
            )


def _parts_of(path: str) -> _Parts:
    """Split a path; zips of Windows and macOS spell it otherwise."""
    return tuple(unicodedata.normalize("NFC", path).replace("\\", "/").split("/"))
