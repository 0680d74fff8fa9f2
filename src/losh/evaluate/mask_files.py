"""Masks as PNG files: their names by benchmark, and how they are written and read.

Every expression has `VIDEO/EXPRESSION/FRAME.png`, as the scorers of Refer-YouTube-VOS and MeViS
read it. DAVIS's scorer reads label maps instead, `SET/VIDEO/FRAME.png`.
"""

import io
import unicodedata
import zipfile
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any

import cv2
import numpy as np
from PIL import Image

from losh.core.dataset_traits import traits_of
from losh.core.media.images import open_image
from losh.core.reuse.digests import files_below, remembered
from losh.core.runtime.files import OpenFiles, add_to_zip, atomic_write
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.limits import check_size
from losh.core.runtime.user_files import read_limited
from losh.errors import UserError, reason
from losh.evaluate.run_lengths import decode_run_lengths, read_run_lengths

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
    # Run lengths suit masks: smaller than level 6's, and faster. Both are given, lest another
    # OpenCV's defaults change the bytes.
    options = [cv2.IMWRITE_PNG_COMPRESSION, 1, cv2.IMWRITE_PNG_STRATEGY]
    options.append(cv2.IMWRITE_PNG_STRATEGY_RLE)
    return cv2.imencode(".png", mask.astype(np.uint8) * 255, options)[1].tobytes()


def label_png(labels: np.ndarray) -> bytes:
    """Encode a label map, uint8 [H, W], as an indexed PNG."""
    image, file = Image.fromarray(labels), io.BytesIO()
    image.putpalette(_PALETTE)
    image.save(file, "PNG")
    return file.getvalue()


def merge_submissions(parts: Iterable[Path], path: Path) -> None:
    """Join the PNG files of any number of zips into one, ordered by name, one entry at a time."""
    opened = lru_cache(maxsize=64)(zipfile.ZipFile)  # a process may not open thousands of files
    sources = {name: part for part in parts for name in opened(part).namelist()}
    with atomic_write(path) as whole, zipfile.ZipFile(whole, "w") as target:
        for name in sorted(name for name in sources if name.endswith(".png")):
            add_to_zip(target, name, opened(sources[name]).read(name))
    opened.cache_clear()


def masks_digest(path: Path, scratch: Path = SCRATCH) -> str:
    """Digest a zip or folder of masks; only files that may have changed are read again."""
    with remembered(path, scratch) as digests:
        return digests.of(files_below(path, ["."]))


class MaskFiles:
    """The PNG files of a folder or zip, or a JSON file's masks, found by the end of their paths.

    Any folders may lie above them, such as `Annotations/`.

    Args:
        dataset: if a folder of this name lies above videos, only its files count.

    Raises:
        UserError: the zip cannot be read, or there is no PNG file.
    """

    def __init__(self, path: Path, dataset: str = "") -> None:
        self.path, self._zips = path, None if path.is_dir() else OpenFiles(zipfile.ZipFile)
        is_json = path.suffix.lower() == ".json" and not path.is_dir()
        self._codes = read_run_lengths(path) if is_json else {}
        try:
            if self._codes:
                names = list(self._codes)
            elif self._zips:
                names = self._zips.get(path).namelist()
            else:
                names = [name.removeprefix("./") for name, _ in files_below(path, ["."])]
        except _UNREADABLE as error:
            what = f"{path} cannot be read as a zip ({reason(error)})"
            raise UserError(what, "Copy it again, or name the unpacked folder") from None
        names = [n for n in names if n.lower().endswith(".png") and "__MACOSX" not in n]
        if not names:
            advice = f"Name a model file, a JSON file of run lengths, or masks as {LAYOUT}"
            raise UserError(f"{path} holds no PNG file", advice)
        self.names = [name for name in names if dataset in _parts_of(name)[:-3]] or names
        self._by_end: dict[tuple[str, ...], list[str]] = {}
        self._stems: dict[tuple[str, ...], set[str]] = {}
        for name in self.names:
            parts = _parts_of(name)
            self._stems.setdefault(parts[:-1], set()).add(parts[-1])
            for end in {parts[-2:], parts[-3:]}:
                self._by_end.setdefault(end, []).append(name)
        self._folders: dict[tuple[str, ...], list[tuple[str, ...]]] = {}
        self._below: dict[tuple[str, ...], set[str]] = {}
        for folder in self._stems:
            for start in range(len(folder)):
                self._folders.setdefault(folder[start:], []).append(folder)
                self._below.setdefault(folder[start:-1], set()).add(folder[-1])

    def stems(self, folder: str) -> set[str]:
        """Return the names, without suffix, of the files in folders whose path ends so."""
        found = self._folders.get(_parts_of(f"{folder}.png"), ())
        return {stem for one in found for stem in self._stems[one]}

    def subfolders(self, folder: str) -> set[str]:
        """Return the names of the folders of masks in folders whose path ends so."""
        return self._below.get(_parts_of(f"{folder}.png"), set())

    def mentions(self, videos: Iterable[str]) -> bool:
        """Whether a folder or file has the name of one of these videos."""
        parts = {part for name in self.names for part in _parts_of(name)}
        return any(_parts_of(f"{video}.png")[-1] in parts for video in videos)

    def find(self, name: str) -> str | None:
        """Return the file whose path ends with `name`, if there is one.

        Raises:
            UserError: there are several.
        """
        end = _parts_of(name)
        found = [x for x in self._by_end.get(end[-3:], ()) if _parts_of(x)[-len(end) :] == end]
        if len(found) > 1:
            raise UserError(
                f"{self.path} holds one mask twice, as {found[0]} and {found[1]}",
                "Name the folder of one method's masks",
            )
        return found[0] if found else None

    def mask(self, name: str, size: tuple[int, int]) -> np.ndarray:
        """Read a mask, bool [H, W]: all that is not 0, black or transparent.

        Raises:
            UserError: as `pixels`, or the file holds probabilities or several labels.
        """
        image = self._image(name, size)
        if image.mode == "P":
            colours = image.convert("RGBA")
            values, is_first = np.asarray(colours), np.asarray(image) == 0
            is_blank = (values[..., 3] == 0) | ~values[..., :3].any(axis=2)
            # Tools that reduce colours may give the object the index 0, and black another.
            is_swapped = is_blank.any() and not is_blank[is_first].any()
            if (is_swapped and any(image.getpalette() or ())) or not values[~is_first, 3].all():
                image = colours
        pixels = np.asarray(image).reshape(*size, -1)
        if pixels.shape[2] in (2, 4):
            pixels = _without_alpha(pixels, f"{self.path}: {name}")
        mask = np.asarray(pixels.any(axis=2))
        if not _is_uniform(pixels[mask]):
            raise UserError(
                f"{self.path}: {name} is not a binary mask: it has several values besides 0",
                "Threshold it, and save 0 for the background and 255 for the object",
            )
        return mask

    def pixels(self, name: str, size: tuple[int, int]) -> np.ndarray:
        """Read a file's values, of an indexed PNG the indices: [H, W] or [H, W, channels].

        Raises:
            UserError: it is missing, damaged, or not of `size` (H, W).
        """
        return np.asarray(self._image(name, size))

    def _image(self, name: str, size: tuple[int, int]) -> Image.Image:
        if (file := self.find(name)) is None:
            raise UserError(f"{self.path} lacks {name}")
        if self._codes:
            mask = decode_run_lengths(self._codes[file], size, f"{self.path}: {file[:-4]}")
            return Image.fromarray(mask.astype(np.uint8))
        try:
            if self._zips:
                archive = self._zips.get(self.path)
                check_size(f"{self.path}: {file}", archive.getinfo(file).file_size)
                data = archive.read(file)
            else:
                data = read_limited(self.path / file)
            with open_image(data, f"{self.path}: {file}", ["PNG"]) as image:
                if (image.height, image.width) != tuple(size):
                    raise UserError(
                        f"{self.path}: {file} is {image.width} x {image.height} px, but its "
                        f"annotation is {size[1]} x {size[0]}",
                        "Save the masks at the annotation's size",
                    )
                return image.convert("L") if image.mode == "1" else image.copy()
        except _UNREADABLE:
            what = f"{self.path}: {file} cannot be read as a PNG file"
            raise UserError(what, "Save or copy it again") from None


def _without_alpha(pixels: np.ndarray, name: str) -> np.ndarray:
    """Return the channels of [H, W, colours + alpha] that hold the mask, 0 for the background.

    Raises:
        UserError: colours and alpha could each be the mask.
    """
    colour, alpha = pixels[..., :-1], pixels[..., -1:]
    visible, coloured = alpha[..., 0] > 0, colour.any(axis=2)
    shown = visible & coloured
    if visible.all() and _is_uniform(alpha[visible]):
        return colour
    if shown.any() and _is_uniform(colour[shown]):  # one colour, on black or on nothing
        return np.where(shown[..., None], alpha, 0)
    # A black object or a cut-out; or else a black or grey picture with a few transparent pixels.
    hides_a_mask = not shown.any() and coloured.any() and not _is_uniform(colour[~visible])
    if visible.mean() <= 0.5 and not hides_a_mask:
        return alpha
    raise UserError(
        f"{name} has colours and an alpha channel that give different masks",
        "Save it without alpha: 0 for the background and 255 for the object",
    )


def _is_uniform(values: np.ndarray) -> bool:
    return bool((values == values[:1]).all())


def _parts_of(name: str) -> tuple[str, ...]:
    """Split a PNG file's path, without its suffix; zips of Windows and macOS spell it otherwise."""
    return tuple(unicodedata.normalize("NFC", name[: -len(".png")]).replace("\\", "/").split("/"))
