"""Read picture files as 8-bit RGB frames, alike for training and prediction; and label images."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

import numpy as np

from losh.core.media.contrast import as_rgb, channel_colours, intensity, limits_of, stretched
from losh.core.media.decoding import (
    DEEP,
    TRANSPARENT_NOTE,
    in_frame_order,
    read_bytes,
    read_indices,
)
from losh.core.media.images import decode_image
from losh.core.media.tiffs import TIFFS, Tiff, is_tiff, open_tiff
from losh.errors import UserError

PICTURES = (".jpg", ".jpeg", ".png", ".webp", ".bmp", *TIFFS)
"""The endings of the files that are read as pictures."""
_SAMPLED = 16
"""Frames of a clip, evenly spaced, that give its limits (ours)."""
_ONE_NUMBER = "give each pixel one number, 0 for the background or that of its object"
_STRETCHED = "has {} a pixel, stretched to 8 bits between limits that hold for the whole clip"


def is_raw(path: Path) -> bool:
    """Whether a file is a TIFF or a 16-bit PNG: FFmpeg would lose its values, pages or channels."""
    if not path.is_file():
        return False
    with suppress(OSError), path.open("rb") as file:
        head = file.read(25)
        return (head.startswith(b"\x89PNG") and head[24:] == b"\x10") or is_tiff(path)
    return False


def frame_count(path: Path) -> int:
    """Return the number of a TIFF's frames; any other picture has one."""
    if not is_tiff(path):
        return 1
    with open_tiff(path) as tiff:
        return tiff.count


def picture_size(path: Path) -> tuple[int, int]:
    """Return a picture's height and width as it is read; it is decoded for that."""
    height, width = next(_frames_of(path, [0]))[0].shape[:2]
    return height, width


def picture_notes(path: Path) -> list[str]:
    """Return how a file that `is_raw` is changed by reading it; each goes after its name."""
    if not is_tiff(path):
        return [_STRETCHED.format("16 bits")] * is_raw(path)
    with open_tiff(path) as tiff:
        notes, channels = [*tiff.notes], tiff.channels
        if tiff.needs_opencv:
            return notes
        if tiff.dtype not in (np.uint8, bool):
            kind = {"f": "floating-point ", "i": "signed "}.get(tiff.dtype.kind, "")
            notes.append(_STRETCHED.format(f"{kind}values of {8 * tiff.dtype.itemsize} bits"))
        if tiff.planes > 1:
            notes.append(f"has {tiff.planes} planes a frame: each pixel's brightest is read")
        if _lacks_last_channel(tiff):
            channels -= 1
            if tiff.values(0)[..., -1].min() < 255 and tiff.dtype == np.uint8:
                notes.append(f"{TRANSPARENT_NOTE} (channel {tiff.channels} is marked as alpha)")
        if channels > 1 and not (tiff.is_rgb and channels == 3):
            shown = ", ".join(f"{n} {name}" for n, name in enumerate(channel_colours(channels), 1))
            notes.append(f"has {channels} channels, which are combined in colours: {shown}")
    return notes


def _lacks_last_channel(tiff: Tiff) -> bool:
    """Whether an alpha channel is left out. Writers mark a deep array's fourth channel as one."""
    return tiff.has_alpha and (tiff.dtype == np.uint8 or not np.ptp(tiff.values(0)[..., -1]))


class Pictures:
    """The frames of one clip: all of a single file, or the first of each of several.

    Values other than uint8 are stretched between limits that all frames share.
    """

    def __init__(self, files: Sequence[Path]) -> None:
        self.files = files
        self.count = frame_count(files[0]) if len(files) == 1 else len(files)
        self._limits: dict[tuple[np.dtype, int], np.ndarray] = {}

    def read(self, times: Iterable[int]) -> Iterator[np.ndarray]:
        """Yield these frames, uint8 [H, W, 3] RGB, upright.

        Raises:
            UserError: a file is missing or does not decode.
        """
        for frame, is_rgb in self._stored(times):
            if frame.dtype != np.uint8:
                frame = stretched(frame, self._limits_for(frame, is_rgb))
            yield as_rgb(frame)

    def unclipped(self, times: Iterable[int]) -> Iterator[np.ndarray]:
        """Yield as `read` does, but a frame of high bit depth as its `intensity`."""
        for frame, is_rgb in self._stored(times):
            if frame.dtype == np.uint8:
                yield as_rgb(frame)
            else:
                yield intensity(frame, self._limits_for(frame, is_rgb))

    def _limits_for(self, frame: np.ndarray, is_rgb: bool) -> np.ndarray:
        if _form(frame) not in self._limits:
            self._limits[_form(frame)] = limits_of(self._like(frame), is_rgb)
        return self._limits[_form(frame)]

    def _like(self, frame: np.ndarray) -> Iterator[np.ndarray]:
        """Yield frames from all over the clip with this one's type and channels, or else itself."""
        times = np.unique(np.linspace(0, self.count - 1, _SAMPLED).round().astype(int)).tolist()
        found = False
        with suppress(UserError):  # a damaged frame is reported in its turn
            for other, _ in self._stored(times) if self.count > 1 else ():
                if _form(other) == _form(frame):
                    found = True
                    yield other
        if not found:
            yield frame

    def _stored(self, times: Iterable[int]) -> Iterator[tuple[np.ndarray, bool]]:
        if len(self.files) == 1:
            yield from _frames_of(self.files[0], times)
            return
        for t in times:
            yield from _frames_of(self.files[t], [0])


def _form(frame: np.ndarray) -> tuple[np.dtype, int]:
    return frame.dtype, frame.shape[2]


def _frames_of(path: Path, times: Iterable[int]) -> Iterator[tuple[np.ndarray, bool]]:
    """Yield a file's frames, [H, W, C] of its own type, each with whether it has colours."""
    if is_tiff(path):
        with open_tiff(path) as tiff:
            if not tiff.needs_opencv:
                channels = tiff.channels - _lacks_last_channel(tiff)
                for t in times:
                    yield _or_grey(_shown(tiff, tiff.values(t)[..., :channels]), tiff.is_rgb)
                return
    for _ in times:
        # OpenCV's own reader fails on some file names on some systems.
        yield _or_grey(decode_image(read_bytes(path), str(path)), True)


def _shown(tiff: Tiff, frame: np.ndarray) -> np.ndarray:
    """Apply a palette, and make white the highest value."""
    frame = frame.astype(np.uint8) if frame.dtype == bool else frame
    if tiff.palette is not None and frame.shape[2] == 1 and frame.dtype == np.uint8:
        palette = tiff.palette >> 8 if tiff.palette.max() > 255 else tiff.palette
        return palette.T.astype(np.uint8)[frame[..., 0]]
    if tiff.bits < 8:
        frame = frame * np.uint8(255 // (2**tiff.bits - 1))
    if not tiff.is_inverted:
        return frame
    return -frame if frame.dtype.kind == "f" else ~frame


def _or_grey(frame: np.ndarray, is_rgb: bool) -> tuple[np.ndarray, bool]:
    """Return a deep grey picture as one channel, however it was saved."""
    if is_rgb and frame.dtype != np.uint8 and (frame == frame[..., :1]).all():
        return frame[..., :1], False
    return frame, is_rgb and frame.shape[2] == 3


def read_image(path: Path) -> np.ndarray:
    """Return an image as uint8 [H, W, 3] RGB; deep images of a folder are stretched alike."""
    frame, _ = next(_frames_of(path, [0]))
    if frame.dtype == np.uint8:
        return as_rgb(frame)
    clip = _folder(path.parent, path.parent.stat().st_mtime_ns)
    clip = clip if path in clip.files else Pictures([path])
    return next(clip.read([clip.files.index(path)]))


@lru_cache(maxsize=16)
def _folder(folder: Path, stamp: int) -> Pictures:
    paths = (path for path in folder.glob("[!.]*") if path.suffix.lower() in DEEP)
    return Pictures(in_frame_order(paths))


def read_labels(path: Path, times: Iterable[int] = (0,)) -> Iterator[np.ndarray]:
    """Yield frames of a label image, a PNG or TIFF: whole numbers [H, W].

    Raises:
        UserError: it does not decode, or has colours, channels or fractions.
    """
    if not is_tiff(path):
        yield from (read_indices(path) for _ in times)
        return
    with open_tiff(path) as tiff:
        for frame in map(tiff.values, times):
            is_grey = frame.shape[2] == 1 or (tiff.is_rgb and (frame == frame[..., :1]).all())
            if tiff.planes > 1 or not is_grey:
                raise UserError(f"{path} has several channels or planes: {_ONE_NUMBER}")
            labels = frame[..., 0]
            if labels.dtype.kind == "f":
                if not (np.isfinite(labels).all() and (labels == labels.round()).all()):
                    raise UserError(f"{path} has values that are not whole: {_ONE_NUMBER}")
                labels = labels.astype(np.int64)
            yield labels * np.uint8(255) if labels.dtype == bool else labels
