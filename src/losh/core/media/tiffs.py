"""Read a TIFF's axes and values with tifffile: frames, channels and planes of any type."""

import logging
import math
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import numpy as np
import tifffile
from tifffile import COMPRESSION, PHOTOMETRIC

from losh.core.media.images import QUARTER_TURNS
from losh.core.runtime.limits import MAX_TIFF_FRAME_BYTES, check_pixels, check_size
from losh.errors import UserError, first_line

TIFFS = (".tif", ".tiff")
_SIGNATURES = (b"II*\0", b"MM\0*", b"II+\0", b"MM\0+")
_CHANNELS = "CSE"
"""tifffile's letters for channels, the samples of a pixel, and wavelengths."""
_FEW = 8
"""An array's unnamed last axis of at most this length holds channels (ours)."""
_OF_OPENCV = ("NONE", "LZW", "PACKBITS", "DEFLATE", "ADOBE_DEFLATE", "JPEG", "OJPEG")
"""The compressions that OpenCV decodes. For some others it gives black, and no error."""


def is_tiff(path: Path) -> bool:
    """Whether a file begins as a TIFF does, and is no camera's raw file."""
    try:
        with path.open("rb") as file:
            return file.read(4) in _SIGNATURES and path.suffix.lower() != ".dng"
    except OSError:  # reading it says why
        return False


class Tiff:
    """An open TIFF as frames; see `open_tiff`.

    Attributes:
        count: the number of frames.
        size: (H, W), upright.
        channels: their number, with an alpha channel.
        planes: how many a frame has in depth.
        has_alpha: whether the last channel is marked as one.
        is_rgb: whether the first three are marked as colours.
        is_inverted: whether 0 is white.
        palette: uint16 [3, n], or None.
        profile: its ICC profile; or empty.
        bits: of a grey value.
        needs_opencv: one 8-bit picture in colours that tifffile leaves as they are, such as CMYK.
        notes: what is assumed or left out; each goes after the file's name.
    """

    def __init__(self, path: Path, file: tifffile.TiffFile) -> None:
        self.path, self.notes = path, list[str]()
        series: list[Any] = [*file.series]
        every = [one for one in series if not one.keyframe.is_reduced] or series
        first = every[0]
        self._file, self._page, self.dtype = file, first.keyframe, np.dtype(first.dtype)
        if self.dtype.kind == "c":
            raise UserError(f"{path} has complex values: save their magnitude")
        if self.dtype == bool and self._page.axes.endswith("S"):  # writers pack them differently
            raise UserError(f"{path} interleaves channels of 1 bit: save it with 8 bits")
        # A program that appends frame after frame writes each as a series.
        self._series = [
            one for one in every if (one.shape, one.dtype) == (first.shape, first.dtype)
        ]
        if others := len(every) - len(self._series):
            self.notes.append(f"also holds {others} image(s) of another size or type, not read")
        self._shape, self._axes = first.shape, self._named_axes(first)
        height, width, self._length, self.planes, self.channels = map(self._along, "YXTZC")
        check_pixels(path, height, width)
        unpacked = height * width * self.planes * self.channels * self.dtype.itemsize
        check_size(f"{path}: one frame, unpacked,", unpacked, MAX_TIFF_FRAME_BYTES)
        self.count = self._length * len(self._series)
        if len(self._series) > 1 and (self._length > 1 or file.is_ome):
            self.notes.append(f"holds {len(self._series)} series, which are read as one video")
        self._orientation = int(self._page.tags.valueof("Orientation", 1))
        self.size = (width, height) if self._orientation in QUARTER_TURNS else (height, width)
        photometric, samples = self._page.photometric, self._page.samplesperpixel
        is_one_page = self.channels == samples and self._axes[-1] == "C"
        self.has_alpha = is_one_page and self._page.extrasamples[-1:] in ((1,), (2,))
        is_jpeg = self._page.compression == COMPRESSION.JPEG  # whose decoder gives RGB
        self.is_rgb = is_one_page and (photometric == PHOTOMETRIC.RGB or (is_jpeg and samples == 3))
        self.is_inverted = photometric == PHOTOMETRIC.MINISWHITE
        self.palette = self._page.colormap if photometric == PHOTOMETRIC.PALETTE else None
        self.profile = bytes(self._page.tags.valueof("InterColorProfile", b""))
        self.bits = self._page.bitspersample if self.dtype == bool or samples == 1 else 8
        is_picture = (
            self.dtype == np.uint8
            and (self.count, self.planes, self.channels) == (1, 1, samples)
            and samples > 1
            and photometric > PHOTOMETRIC.MINISBLACK
            and not self._page.extrasamples
        )
        if is_picture and first.kind == "shaped" and self._axes[0] == "C":
            self.notes.append(f"has {samples} planes, which are read as colours and not as frames")
        is_converted = is_jpeg and self.is_rgb
        self.needs_opencv = is_picture and photometric != PHOTOMETRIC.RGB and not is_converted
        if (
            self.needs_opencv
            and (name := COMPRESSION(self._page.compression).name) not in _OF_OPENCV
        ):
            raise UserError(f"{path} is not RGB and has the compression {name}", "Save it as RGB")

    def _named_axes(self, series: Any) -> str:
        """Return each axis as Y, X, T (frames), Z (planes of a frame) or C (channels)."""
        axes, shape = series.axes, series.shape
        if axes.endswith("QYX") and shape[-1] <= _FEW < min(shape[-3:-1]):
            axes = axes[:-3] + "YXC"  # as NumPy holds a picture
        if axes.endswith("CYXS") and "T" not in axes:
            axes = axes.replace("C", "Q")  # ImageJ's first guess; colour pictures are no channels
        others = [i for i, axis in enumerate(axes) if axis not in "YX" + _CHANNELS and shape[i] > 1]
        time = next((i for i in others if axes[i] == "T"), others[0] if others else None)
        if time is not None and axes[time] not in "TIQ":
            name = tifffile.TIFF.AXES_NAMES.get(axes[time], axes[time])
            self.notes.append(f"has {shape[time]} planes in {name}, which are read as frames")
        named = {"Y": "Y", "X": "X"} | dict.fromkeys(_CHANNELS + "QI", "C")
        return "".join("T" if i == time else named.get(axis, "Z") for i, axis in enumerate(axes))

    def _along(self, axis: str) -> int:
        return math.prod(n for n, one in zip(self._shape, self._axes, strict=True) if one == axis)

    def values(self, t: int) -> np.ndarray:
        """Return frame `t` as it is stored, but upright: [H, W, C]. Of planes, the brightest."""
        series, t = self._series[t // self._length], t % self._length
        index = tuple(slice(t, t + 1) if axis == "T" else slice(None) for axis in self._axes)
        with _reading(self.path):
            block = self._block(series, index)
        order = sorted(range(block.ndim), key=lambda i: "TZYXC".index(self._axes[i]))
        shape = self.planes, self._along("Y"), self._along("X"), self.channels
        frame = np.fmax.reduce(block.transpose(order).reshape(shape)).astype(self.dtype, copy=False)
        turn = self._orientation
        frame = frame.swapaxes(0, 1) if turn in QUARTER_TURNS else frame
        return frame[:: -1 if turn in (3, 4, 7, 8) else 1, :: -1 if turn in (2, 3, 6, 7) else 1]

    def _block(self, series: Any, index: tuple[slice, ...]) -> np.ndarray:
        """Return a part of a series, for which only its own pages are read."""
        if series.dataoffset is not None:  # ImageJ lists only the first page of a large stack
            stored = self.dtype.newbyteorder(self._file.byteorder)
            return np.array(
                np.memmap(self.path, stored, "r", series.dataoffset, self._shape)[index]
            )
        outer = next(
            n for n in range(len(index)) if math.prod(self._shape[n:]) == series.keyframe.size
        )
        numbers = np.arange(math.prod(self._shape[:outer])).reshape(self._shape[:outer])
        numbers = np.asarray(numbers[index[:outer]])
        pages = np.stack([self._decoded(series[int(number)]) for number in numbers.flat])
        within = (slice(None),) * outer + index[outer:]
        return pages.reshape(numbers.shape + self._shape[outer:])[within]

    def _decoded(self, page: Any) -> np.ndarray:
        if page is None:
            raise ValueError("a page that it lists is missing")
        # Newer versions of tifffile fill what is cut off with zeros.
        segments = zip(page.dataoffsets, page.databytecounts, strict=False)
        if any(size and start + size > page.parent.filehandle.size for start, size in segments):
            raise ValueError("the file is cut short")
        return page.asarray()


@contextmanager
def open_tiff(path: Path) -> Iterator[Tiff]:
    """Open a TIFF. One of an OME set of files gives its own pages.

    Raises:
        UserError: it is damaged or too large.
    """
    with ExitStack() as stack:
        with _reading(path) as complaints:
            file = stack.enter_context(tifffile.TiffFile(path))
            names = {*re.findall(r'FileName="([^"]*)"', file.ome_metadata or "")}
            if len(names) > 1 or file.is_mmstack:
                is_ome = len(names) < 2 and file.is_ome
                file = stack.enter_context(tifffile.TiffFile(path, is_ome=is_ome, is_mmstack=False))
            tiff = Tiff(path, file)
        if len(names) > 1 and tiff.count > 1:
            tiff.notes.append("is one file of an OME set: each of its own pages is read as a frame")
        is_plain = tiff.count == 1 and tiff.dtype in (np.uint8, bool)  # a bad tag does it no harm
        if complaints and (not is_plain or re.search("page|series", complaints[0])):
            tiff.notes.append(f"may be damaged: {tiff.count} frame(s) are found ({complaints[0]})")
        yield tiff


@contextmanager
def _reading(path: Path) -> Iterator[list[str]]:
    """Turn tifffile's errors into one line; collect those that it only logs."""
    complaints = []

    def keep(record: logging.LogRecord) -> bool:
        if record.levelno >= logging.ERROR:
            complaints.append(re.sub(r"<.*?> ?", "", record.getMessage()))
        return False

    logger = logging.getLogger("tifffile")
    logger.addFilter(keep)
    try:
        yield complaints
    except UserError, MemoryError:
        raise
    except Exception as error:  # each codec has its own
        what = f"{path} does not decode as an image ({first_line(error)})"
        raise UserError(what, "Replace or remove it") from None
    finally:
        logger.removeFilter(keep)
