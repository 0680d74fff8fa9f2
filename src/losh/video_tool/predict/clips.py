"""The user's clips: frames with their times, from a video file, a folder of images or an array.

A clip can be read more than once, frame by frame.
"""

import math
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from fractions import Fraction
from functools import cached_property
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.video.reformatter import VideoReformatter
from PIL import ExifTags, Image, ImageOps, ImageSequence

from losh.core.media.decoding import (
    CUT_SHORT,
    PLANES,
    TRANSPARENT_NOTE,
    Colours,
    VideoDecoder,
    in_frame_order,
    is_transparent,
    one_size_advice,
    video_notes,
)
from losh.core.media.images import QUARTER_TURNS, open_image
from losh.core.media.pictures import PICTURES, Pictures, frame_count, is_raw, picture_notes
from losh.core.media.resizing import resize_frame
from losh.core.media.tiffs import is_tiff, open_tiff
from losh.core.media.videos import read_ahead
from losh.core.runtime.files import exists, is_file
from losh.data.download.folder_media import visible
from losh.errors import UserError, reason
from losh.video_tool.predict.ranges import Bound, Range
from losh.video_tool.predict.seeking import NO_RATE, FrameIndex
from losh.video_tool.predict.timecodes import Clock, Timecode, track_rate, whole_rate

FOLDER_RATE = 10.0
"""Frames per second of a folder of images for which no rate is given."""
PLAYABLE = "Give a video file that ffmpeg plays, or a folder of images"
FIX = "Replace or remove it"
_SEVERAL = "holds several pictures, of which the first is read"
WHOLE = Range()
SLACK = 2
"""Pixels by which a frame's sides may differ from the first frame's (our choice): some tools round
an odd side for some frames and not for others.
"""
AHEAD, AHEAD_BYTES = 8, 50 << 20
"""Most frames of a video that are decoded before they are asked for: a GPU's next batch."""
KEPT_BYTES = 256 << 20
"""Of decoded frames: 14 s of 480p at 30 a second, or 3 s of 1080p."""
Watch = Callable[[np.ndarray], None]
"""Takes a `Frame.image`."""


def sound_track(container: av.container.InputContainer) -> av.AudioStream | None:
    """Return the first sound track that can be decoded."""
    return next((track for track in container.streams.audio if track.codec_context), None)


@contextmanager
def refusing(
    what: str, advice: str = "", *others: type[Exception], kind: type[UserError] = UserError
) -> Iterator[None]:
    """Turn FFmpeg's errors in the block, and `others`, into one line that gives their reason."""
    refused: tuple[type[Exception], ...] = av.error.FFmpegError, *others
    try:
        yield
    except MemoryError:  # PyAV's is an FFmpegError too, but no fault of the file
        raise
    except refused as error:
        raise kind(f"{what} ({reason(error)})", advice) from None


@dataclass(frozen=True)
class Frame:
    """One frame."""

    image: np.ndarray
    """uint8 [H, W, 3] RGB, upright, with square pixels."""
    pts: int
    """When it is shown, in the clip's `time_base` from the clip's start."""
    duration: int
    """For how long, in the same unit; 0: until the next."""
    name: str = ""
    """The image's file without its ending; empty in a video."""


class Clip(ABC):
    """What can be masked; it can be read more than once.

    Attributes:
        name: for messages.
        count: the number of frames.
        first: the number that its first frame has in the whole clip; above 0 in a part.
        is_part: whether a range has cut it, at its start or by naming an end.
        size: (H, W) of the first frame.
        aspect: width over height of a stored pixel, upright. `frames` stretches them to squares.
        colours: the tags of its values.
        profile: the ICC profile of its images; or empty.
        rate: frames per second, the mean where the clip has no fixed rate.
        is_steady: its times keep that rate, but for their rounding.
        timecode: of the whole clip's first frame.
        time_base: seconds of one unit of `Frame.pts`.
        sound: the file that holds its sound.
        start: seconds of that file's clock at which the clip's own begins.
        notes: warnings of the reader, each one line.
    """

    name: str
    count: int
    size: tuple[int, int]
    rate: Fraction
    time_base: Fraction
    first = 0
    is_part = False
    sound: Path | None = None
    start = Fraction(0)
    notes: Sequence[str] = ()
    aspect = Fraction(1)
    colours = Colours()
    profile = b""
    is_steady = False
    timecode: Timecode | None = None

    @cached_property
    def stored_size(self) -> tuple[int, int]:
        """(H, W) of a frame that is upright but not stretched, as FFmpeg extracts it."""
        return self.size

    @cached_property
    def clock(self) -> Clock:
        """The timecodes of the whole clip."""
        return Clock(self.rate, self.timecode)

    @cached_property
    def measures(self) -> dict[type, Any]:
        """See `losh.core.media.videos.measures_of`."""
        return {}

    def numbers(self, start: int = 0) -> range:
        """Return the frames' numbers in the whole clip, but for the first `start`."""
        return range(self.first + start, self.first + self.count)

    def frame_name(self, t: int) -> str:
        """Return `Frame.name` of the whole clip's frame `t`."""
        return ""

    @abstractmethod
    def frames(self, start: int = 0) -> Iterator[Frame]:
        """Yield the frames in order, but for the first `start`; each call begins anew."""

    def times(self) -> Iterable[int]:
        """Return each frame's `pts`."""
        return self.numbers()

    def stored(self, start: int = 0, as_rgb: bool = True) -> Generator[np.ndarray]:
        """Yield the pictures at `stored_size`: uint8 [H, W, 3] RGB, or uint16 Y, Cb and Cr."""
        for frame in self.frames(start):
            image = resize_frame(frame.image, self.size)
            if not as_rgb:
                image = self.colours.convert(av.VideoFrame.from_ndarray(image), PLANES).to_ndarray()
            yield image


class ArrayClip(Clip):
    """Frames that a program has in memory."""

    name = "the array"

    def __init__(self, frames: np.ndarray, rate: float = FOLDER_RATE) -> None:
        """Take frames.

        Args:
            frames: uint8 [T, H, W, 3] RGB.

        Raises:
            UserError: another shape or type.
        """
        shape = frames.shape
        if len(shape) != 4 or shape[-1] != 3 or 0 in shape or frames.dtype != np.uint8:
            raise UserError(
                f"the frames are {frames.dtype} {list(shape)}",
                "Give uint8 [T, H, W, 3] in RGB (a float array in 0 to 1: multiply by 255 first)",
            )
        self.array, self.count = frames, len(frames)
        self.size = (shape[1], shape[2])
        self.rate = rate_of(rate)
        self.time_base = 1 / self.rate

    def frames(self, start: int = 0) -> Iterator[Frame]:
        """See Clip."""
        for t, image in enumerate(self.array[start:], start):
            yield Frame(np.ascontiguousarray(image), t, 1)


class PictureClip(Clip):
    """A TIFF with all its frames, a 16-bit PNG, or a folder's images in natural order: 1, 2, 10."""

    def __init__(self, path: Path, rate: Fraction) -> None:
        """List the images and compare the sizes in their headers.

        Raises:
            UserError: there is no image, one does not open, or they have different sizes.
        """
        images = [*filter(is_image, visible(path))] if path.is_dir() else [path]
        if not images:
            raise UserError(
                f"{path} holds no image ({' '.join(sorted(PICTURES))})",
                "Give a video file, or a folder of images",
            )
        self.files = in_frame_order(images)
        self._pictures = Pictures(self.files)
        self.name, self.count = str(path), self._pictures.count
        is_distinct = len({file.stem for file in images}) == len(images) == self.count
        self.has_names = path.is_dir() and is_distinct
        self.rate, self.time_base = rate, 1 / rate
        self.size, self.profile = _shown_size(self.files[0]), _profile(self.files[0])
        noted: dict[str, Path] = {}
        for t, file in enumerate(self.files):
            size = _shown_size(file) if t else self.size
            if any(abs(a - b) > SLACK for a, b in zip(size, self.size, strict=True)):
                raise UserError(
                    f"{file} is {size[1]} x {size[0]}, but {self.files[0].name} is "
                    f"{self.size[1]} x {self.size[0]}",
                    "Frames of one clip have one size. If these are unrelated pictures, add "
                    "--stills; else resize them, or use one folder per clip",
                )
            for note in _image_notes(file) if t == 0 or is_raw(file) else ():
                noted.setdefault(note, file)
            if len(images) > 1 and frame_count(file) > 1:
                noted.setdefault(f"{_SEVERAL}; name the file itself, or add --stills", file)
        notes = [f"{file} {note}" for note, file in noted.items()]
        if self.files != images:
            first = ", ".join(file.name for file in self.files[:4])
            notes.append(f"the names in {path} are ordered as decimal numbers: {first}, ...")
        self.notes = notes

    def frame_name(self, t: int) -> str:
        """See Clip."""
        return self.files[t].stem if self.has_names else ""

    def frames(self, start: int = 0) -> Iterator[Frame]:
        """See Clip."""
        try:
            for t, image in enumerate(self._pictures.read(self.numbers(start)), self.first + start):
                yield Frame(image, t, 1, self.frame_name(t))
        except UserError as error:  # whose advice, if it has any, is for published files
            raise UserError(error.what, FIX * (str(error) != error.what)) from None

    def unclipped(self, start: int = 0) -> Iterator[np.ndarray]:
        """See `losh.core.media.videos.unclipped_frames`."""
        return self._pictures.unclipped(self.numbers(start))


class AnimatedWebP(Clip):
    """The frames of an animated WebP, which FFmpeg does not decode."""

    time_base = Fraction(1, 1000)

    def __init__(self, path: Path) -> None:
        """Decode the file once, for its frames' times.

        Raises:
            UserError: it is damaged or too large.
        """
        self.path, self.name, self.size = path, str(path), _shown_size(path)
        self._times = [0]
        """When each frame begins, and when the last one ends."""
        with _opened(path) as file:
            self.notes = [f"{path} {TRANSPARENT_NOTE}"] if is_transparent(file) else []
            for image in ImageSequence.Iterator(file):
                image.load()  # which reads its duration
                duration = image.info.get("duration") or 100  # as browsers show one without any
                self._times.append(self._times[-1] + duration)
        self.count = len(self._times) - 1
        self.rate = self.count / (self._times[-1] * self.time_base)

    def frames(self, start: int = 0) -> Iterator[Frame]:
        """See Clip. Each picture is drawn over the one before, so earlier ones are decoded too."""
        with _opened(self.path) as file:
            for t in self.numbers(start):
                file.seek(t)
                picture = np.array(ImageOps.exif_transpose(file).convert("RGB"))
                yield Frame(picture, self._times[t], self._times[t + 1] - self._times[t])

    def times(self) -> Iterable[int]:
        """See Clip."""
        return self._times[self.first :][: self.count]


def is_image(path: Path) -> bool:
    """Whether a path is a file with the ending of a picture."""
    return path.suffix.lower() in PICTURES and is_file(path)


def _is_animated_webp(path: Path) -> bool:
    """Whether a file has WebP's extended header, with its flag for animation."""
    try:
        with path.open("rb") as file:
            head = file.read(21)
    except OSError as error:
        raise UserError(f"{path} cannot be read ({reason(error)})") from None
    return head[8:16] == b"WEBPVP8X" and bool(head[-1] & 2)


def _shown_size(file: Path) -> tuple[int, int]:
    """Return an image's (height, width) as shown."""
    if is_tiff(file):
        with open_tiff(file) as tiff:
            return tiff.size
    with _opened(file) as image:
        turned = image.getexif().get(ExifTags.Base.Orientation) in QUARTER_TURNS
        return (image.width, image.height) if turned else (image.height, image.width)


def _image_notes(file: Path) -> list[str]:
    """Return each thing that is changed or lost when an image is read; it goes after the name."""
    if is_tiff(file):
        return picture_notes(file)
    with _opened(file) as image:
        several = getattr(image, "is_animated", False) and image.format != "MPO"  # has previews
        notes = {_SEVERAL: several, TRANSPARENT_NOTE: is_transparent(image)}
    return [*picture_notes(file), *(note for note, applies in notes.items() if applies)]


def _profile(file: Path) -> bytes:
    """Return an RGB image's ICC profile, such as a phone's Display P3; or nothing."""
    if is_tiff(file):
        with open_tiff(file) as tiff:
            profile = tiff.profile
    else:
        with _opened(file) as image:
            profile = image.info.get("icc_profile") or b""
    return profile if profile[16:20] == b"RGB " else b""


@contextmanager
def _opened(file: Path) -> Iterator[Image.Image]:
    """Open an image; Pillow's errors, also those in the block, become UserErrors."""
    try:
        with open_image(file) as image:
            yield image
    except PermissionError as error:
        raise UserError(f"{file} cannot be read ({reason(error)})") from None
    except OSError, SyntaxError, ValueError:
        raise UserError(f"{file} does not open as an image", FIX) from None


class VideoFile(Clip):
    """The video of a file as players show it: upright, with square pixels, each frame's time."""

    def __init__(
        self, path: Path, longest: float = math.inf, part: Range = WHOLE, watch: Watch | None = None
    ) -> None:
        """Decode the file, or a part of it, once: headers do not always count its frames.

        Frames that do not decode at all are left out; `notes` tells of damage.

        Args:
            longest: seconds that the clip may have.
            watch: sees each frame of that pass. It is for those who make many, so a clip of up to
                KEPT_BYTES is then not decoded again.

        Raises:
            UserError: no frame decodes, the picture's size changes, the clip is too long, or the
                part has no frame.
        """
        self.name, self.count, self.notes = str(path), 0, []
        self._kept: list[av.VideoFrame] = []
        self._converting = threading.Lock()  # PyAV changes a frame's tags meanwhile
        with refusing(f"{path} is not a video", PLAYABLE, OSError, ValueError):
            decoder = VideoDecoder(path, PLAYABLE)
            self.path, self.start = decoder.path, decoder.start
            self.time_base, self.timecode = decoder.time_base, Timecode.parse(decoder.timecode)
            own_rate = track_rate(self.path) if self.timecode else None
            is_even = decoder.promised > 1 and abs(decoder.usual_rate / decoder.rate - 1) < 1e-4
            if is_even and own_rate == whole_rate(decoder.rate):  # FFmpeg writes 30 for 2997/100
                own_rate = decoder.rate
            rate = own_rate or decoder.usual_rate
            self.clock = Clock(rate, self.timecode, decoder.first_seconds(), decoder.usual_rate)
            part = part.timed(self.clock)
            with decoder.open() as stream:
                self.sound = self.path if sound_track(stream.container) else None
            self.notes += [f"{path} {note}" for note in video_notes(self.path)]
            self._index = FrameIndex(decoder, part)
            self._scan(part, longest, watch)
        self.rate, self.is_steady = self._index.rate()
        if decoder.rate >= NO_RATE:
            self.clock = replace(self.clock, rate=own_rate or self.rate, frame_rate=self.rate)
        if path.suffix.lower() in PICTURES:
            with suppress(UserError):  # FFmpeg reads more than Pillow
                self.profile = _profile(path)
        end, promised = self.first + self.count, decoder.promised - self._index.hidden
        has_ended = end == self._index.first + len(self._index.times)  # the file, with the part
        self.damage = {t for t in self._index.damage if t < end or has_ended}
        """Frames at which something did not decode."""
        if self.damage or (has_ended and end < CUT_SHORT * promised):
            frames = f": {end} of {max(promised, end)} frames decode" if has_ended else ""
            at = spans(sorted(self.damage) or [end])
            self.notes = [*self.notes, f"{path} is damaged at frame {at}{frames}"]

    def _scan(self, part: Range, longest: float, watch: Watch | None) -> None:
        """Count and measure the part's frames."""
        stored, scaler = None, VideoReformatter()
        for number, seconds, frame in part.select(self.name, self._index.scan()):
            if stored is None:
                stored, self.first = (frame.height, frame.width), number
                self._measure(frame)
            if (frame.height, frame.width) != stored:
                raise UserError(
                    f"{self.name} changes its size at frame {number + 1}",
                    one_size_advice(*self.size),
                )
            if float(seconds) >= longest:
                raise UserError(f"{self.name} is longer than {longest:g} s", "Trim it first")
            if watch:
                watch(self._index.decoder.as_shown(frame, scaler=scaler))
                self._kept.append(frame)
                if (self.count + 1) * sum(one.buffer_size for one in frame.planes) > KEPT_BYTES:
                    self._kept.clear()
            self.count += 1
        if not self.count:
            raise UserError(f"{self.name} holds no frame that decodes", PLAYABLE)

    def _measure(self, frame: av.VideoFrame) -> None:
        decoder, self.colours = self._index.decoder, Colours.of(frame)
        what = f"{self.name} decodes, but its pixels ({frame.format.name}) cannot be converted"
        with refusing(f"{what} to RGB", "Export it again as H.264 or ProRes"):
            height, width = decoder.as_shown(frame).shape[:2]
        rows, columns = decoder.as_shown(frame, square=False).shape[:2]
        self.size, self.stored_size = (height, width), (rows, columns)
        if self.size != self.stored_size:
            self.aspect = decoder.aspect if rows == height else 1 / decoder.aspect

    def stored(self, start: int = 0, as_rgb: bool = True) -> Generator[np.ndarray]:
        """See Clip. Y, Cb and Cr are the file's own, with all their bits."""
        decoder = self._index.decoder
        for frame in self._index.frames(self.first + start, self.first + self.count):
            yield (
                decoder.as_shown(frame, False) if as_rgb else decoder.as_stored(frame, self.colours)
            )

    def frames(self, start: int = 0) -> Iterator[Frame]:
        """See Clip. Decoding begins at the key frame before `start`."""
        fit = AHEAD_BYTES // (3 * self.size[0] * self.size[1])
        return read_ahead(self._frames(start), min(AHEAD, max(1, fit)))

    def _frames(self, start: int) -> Iterator[Frame]:
        index, scaler = self._index, VideoReformatter()
        frames: Iterable[av.VideoFrame] = self._kept[start:]
        if len(self._kept) < self.count:
            frames = index.frames(self.first + start, self.first + self.count)
        for t, frame in enumerate(frames, self.first + start - index.first):
            with self._converting:
                image = index.decoder.as_shown(frame, scaler=scaler)
            yield Frame(image, index.times[t], index.durations[t])

    def times(self) -> Iterable[int]:
        """See Clip."""
        return self._index.times[self.first - self._index.first :][: self.count]


def spans(numbers: list[int]) -> str:
    """Write rising numbers as spans: 0 to 3, 7."""
    known = {*numbers}  # a long video may have thousands
    starts = [t for t in numbers if t - 1 not in known]
    ends = [t for t in numbers if t + 1 not in known]
    pairs = zip(starts, ends, strict=True)
    return ", ".join(f"{a}" if a == b else f"{a} to {b}" for a, b in pairs)


def rate_of(rate: float) -> Fraction:
    """Return frames per second as a fraction that containers take.

    Raises:
        UserError: it is not between 0.01 and 1000.
    """
    if not (math.isfinite(rate) and 0.01 <= rate <= 1000):
        raise UserError(f"--rate is {rate:g}", "Give frames per second, 0.01 to 1000")
    return Fraction(rate).limit_denominator(1001)


def open_clip(
    path: Path,
    rate: float | None = None,
    start: Bound = None,
    end: Bound = None,
    watch: Watch | None = None,
) -> Clip:
    """Open a video file, a picture, a TIFF of frames, or a folder of images in natural order.

    Args:
        rate: frames per second of a folder or a TIFF; None: FOLDER_RATE. A video has its own.
        start, end: the part from one up to, but without, the other; an end beyond the clip is
            the clip's end. Of a video file only that part is decoded.
        watch: see VideoFile; other clips do not call it.

    Raises:
        UserError: the path does not exist or does not open, a video is given a rate, or the
            part has no frame.
    """
    folder_rate = rate_of(FOLDER_RATE if rate is None else rate)
    part = Range.parse(start, end)
    if str(path).startswith(("http:", "https:")):
        raise UserError("the clip is a web address", "Download it, and name the file")
    if not exists(path):
        raise UserError(f"{path} does not exist", "Give a video file, or a folder of images")
    if not (path.is_dir() or path.is_file()):
        raise UserError(
            f"{path} is not a regular file, and a clip is read twice", "Save it to a file first"
        )
    if path.is_dir() or is_raw(path):
        clip = _cut(PictureClip(path, folder_rate), part)
    elif rate is not None:
        raise UserError(
            f"--rate is for a folder of images, and {path} is a file with a frame rate of its own",
            "Leave --rate out",
        )
    elif _is_animated_webp(path):
        clip = _cut(AnimatedWebP(path), part)
    else:
        clip = VideoFile(path, part=part, watch=watch)
    clip.is_part = clip.first > 0 or end is not None
    return clip


def _cut(clip: Clip, part: Range) -> Clip:
    """Narrow a clip of pictures to a range. `VideoFile` does so as it decodes."""
    if part != WHOLE:
        moments = enumerate(pts * clip.time_base for pts in clip.times())
        numbers = [t for t, _ in part.timed(clip.clock).select(clip.name, moments)]
        clip.first, clip.count = numbers[0], len(numbers)
    return clip
