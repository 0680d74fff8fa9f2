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
from itertools import accumulate, islice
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
    natural,
    one_size_advice,
    video_notes,
)
from losh.core.media.images import QUARTER_TURNS, open_image
from losh.core.media.pictures import PICTURES, Pictures, frame_count, is_raw, picture_notes
from losh.core.media.resizing import resize_frame
from losh.core.media.tiffs import is_tiff, open_tiff
from losh.core.media.videos import read_ahead, unclipped_frames
from losh.errors import UserError, reason
from losh.video_tool.predict.ranges import Bound, Range
from losh.video_tool.predict.seeking import NO_RATE, FrameIndex
from losh.video_tool.predict.timecodes import Clock, Timecode, track_rate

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
    sound: Path | None = None
    start = Fraction(0)
    notes: Sequence[str] = ()
    aspect = Fraction(1)
    colours = Colours()
    profile = b""
    is_steady = False
    timecode: Timecode | None = None

    @property
    def stored_size(self) -> tuple[int, int]:
        """(H, W) of a frame that is upright but not stretched, as FFmpeg extracts it."""
        return self.size

    @property
    def clock(self) -> Clock:
        """The timecodes of the whole clip."""
        return Clock(self.rate, self.timecode)

    @cached_property
    def measures(self) -> dict[type, Any]:
        """See `losh.core.media.videos.measures_of`."""
        return {}

    def frame_name(self, t: int) -> str:
        """Return `Frame.name` of the whole clip's frame `t`."""
        return ""

    @abstractmethod
    def frames(self, start: int = 0) -> Iterator[Frame]:
        """Yield the frames in order, but for the first `start`; each call begins anew."""

    def times(self) -> Iterable[int]:
        """Return each frame's `pts`."""
        return (frame.pts for frame in self.frames())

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

    def times(self) -> Iterable[int]:
        """See Clip."""
        return range(self.count)


class PictureFile(Clip):
    """A TIFF, with all its frames, or a 16-bit PNG."""

    def __init__(self, path: Path, rate: Fraction) -> None:
        """Read the header.

        Raises:
            UserError: the file does not open.
        """
        self.name, self.rate, self.time_base = str(path), rate, 1 / rate
        self.size, self._pictures = _shown_size(path), Pictures([path])
        self.count, self.profile = self._pictures.count, _profile(path)
        self.notes = [f"{path} {note}" for note in _image_notes(path)]

    def frames(self, start: int = 0) -> Iterator[Frame]:
        """See Clip."""
        try:
            for t, image in enumerate(self._pictures.read(range(start, self.count)), start):
                yield Frame(image, t, 1, self.frame_name(t))
        except UserError as error:  # whose advice, if it has any, is for published files
            raise UserError(error.what, FIX * (str(error) != error.what)) from None

    def unclipped(self, start: int = 0) -> Iterator[np.ndarray]:
        """See `losh.core.media.videos.unclipped_frames`."""
        return self._pictures.unclipped(range(start, self.count))

    def times(self) -> Iterable[int]:
        """See Clip."""
        return range(self.count)


class ImageFolder(PictureFile):
    """The images of a folder, in natural order: 0, 1, 2, 10."""

    def __init__(self, path: Path, rate: Fraction) -> None:
        """List the images and compare the sizes in their headers.

        Raises:
            UserError: there is no image, one does not open, or they have different sizes.
        """
        images = [
            file
            for file in path.iterdir()
            if file.suffix.lower() in PICTURES and not file.name.startswith(".") and file.is_file()
        ]
        if not images:
            raise UserError(
                f"{path} holds no image ({' '.join(sorted(PICTURES))})",
                "Give a video file, or a folder of images",
            )
        self.files = in_frame_order(images)
        self._pictures = Pictures(self.files)
        self.name, self.count = str(path), self._pictures.count
        self.has_names = len({file.stem for file in images}) == len(images) == self.count
        self.rate, self.time_base = rate, 1 / rate
        self.size, self.profile = _shown_size(self.files[0]), _profile(self.files[0])
        noted: dict[str, Path] = {}
        for t, file in enumerate(self.files):
            size = _shown_size(file)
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
        if self.files != sorted(images, key=lambda file: natural(file.name)):
            first = ", ".join(file.name for file in self.files[:4])
            notes.append(f"the names in {path} are ordered as decimal numbers: {first}, ...")
        self.notes = notes

    def frame_name(self, t: int) -> str:
        """See Clip."""
        return self.files[t].stem if self.has_names else ""


class AnimatedWebP(Clip):
    """The frames of an animated WebP, which FFmpeg does not decode."""

    time_base = Fraction(1, 1000)

    def __init__(self, path: Path) -> None:
        """Decode the file once, for its frames' times.

        Raises:
            UserError: it is damaged or too large.
        """
        self.path, self.name, self.size = path, str(path), _shown_size(path)
        durations = [frame.duration for frame in self.frames()]
        self._times = [0, *accumulate(durations[:-1])]
        self.count, self.rate = len(durations), len(durations) / (sum(durations) * self.time_base)
        with _opened(path) as image:
            self.notes = [f"{path} {TRANSPARENT_NOTE}"] if is_transparent(image) else []

    def frames(self, start: int = 0) -> Iterator[Frame]:
        """See Clip. Each picture is drawn over the one before, so earlier ones are decoded too."""
        pts = 0
        with _opened(self.path) as file:
            for t, image in enumerate(ImageSequence.Iterator(file)):
                image.load()  # which reads its duration
                duration = image.info.get("duration") or 100  # as browsers show one without any
                if t >= start:
                    picture = np.array(ImageOps.exif_transpose(image).convert("RGB"))
                    yield Frame(picture, pts, duration)
                pts += duration

    def times(self) -> Iterable[int]:
        """See Clip."""
        return self._times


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
    except (OSError, SyntaxError, ValueError):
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
        try:
            decoder = VideoDecoder(path, PLAYABLE)
            self.path, self.start = decoder.path, decoder.start
            self.time_base, self.timecode = decoder.time_base, Timecode.parse(decoder.timecode)
            own_rate = track_rate(self.path) if self.timecode else None
            rate = own_rate or decoder.usual_rate
            self._clock = Clock(rate, self.timecode, decoder.first_seconds(), decoder.usual_rate)
            part = part.timed(self._clock)
            with decoder.open() as stream:
                self.sound = self.path if sound_track(stream.container) else None
            self.notes += [f"{path} {note}" for note in video_notes(self.path)]
            self._index = FrameIndex(decoder, part)
            has_ended = self._scan(part, longest, watch)
        except MemoryError:  # PyAV's is an FFmpegError too, but no fault of the file
            raise
        except (av.error.FFmpegError, OSError, ValueError) as error:
            raise UserError(f"{path} is not a video ({reason(error)})", PLAYABLE) from None
        self.rate, self.is_steady = self._index.rate()
        if decoder.rate >= NO_RATE:
            self._clock = replace(self._clock, rate=own_rate or self.rate, frame_rate=self.rate)
        if path.suffix.lower() in PICTURES:
            with suppress(UserError):  # FFmpeg reads more than Pillow
                self.profile = _profile(path)
        end, promised = self.first + self.count, decoder.promised - self._index.hidden
        self.damage = {t for t in self._index.damage if t < end or has_ended}
        """Frames at which something did not decode."""
        if self.damage or (has_ended and end < CUT_SHORT * promised):
            frames = f": {end} of {max(promised, end)} frames decode" if has_ended else ""
            at = spans(sorted(self.damage) or [end])
            self.notes = [*self.notes, f"{path} is damaged at frame {at}{frames}"]

    def _scan(self, part: Range, longest: float, watch: Watch | None) -> bool:
        """Count and measure the part's frames; return whether the file ends with it."""
        stored, last, scaler = None, None, VideoReformatter()
        for number, seconds, frame in self._index.scan():
            last = number, seconds
            if not part.has_begun(number, seconds):
                continue
            if part.is_over(number, seconds):
                if not self.count:
                    raise part.without_frames(self.name)
                return False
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
        if last is None:
            raise UserError(f"{self.name} holds no frame that decodes", PLAYABLE)
        if not self.count:
            raise part.past_the_end(self.name, *last)
        return True

    def _measure(self, frame: av.VideoFrame) -> None:
        decoder, self.colours = self._index.decoder, Colours.of(frame)
        try:
            height, width = decoder.as_shown(frame).shape[:2]
        except MemoryError:  # PyAV's is an FFmpegError too
            raise
        except av.error.FFmpegError as error:
            raise UserError(
                f"{self.name} decodes, but its pixels ({frame.format.name}) cannot be converted to "
                f"RGB ({reason(error)})",
                "Export it again as H.264 or ProRes",
            ) from None
        rows, columns = decoder.as_shown(frame, square=False).shape[:2]
        self.size, self._stored_size = (height, width), (rows, columns)
        if self.size != self._stored_size:
            self.aspect = decoder.aspect if rows == height else 1 / decoder.aspect

    @property
    def stored_size(self) -> tuple[int, int]:
        """See Clip."""
        return self._stored_size

    @property
    def clock(self) -> Clock:
        """See Clip."""
        return self._clock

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


class ClipPart(Clip):
    """A range of a clip of pictures, with their times and names. `VideoFile` reads its own."""

    def __init__(self, clip: Clip, part: Range) -> None:
        """Find the range's frames.

        Raises:
            UserError: there is none.
        """
        times, part = list(clip.times()), part.timed(clip.clock)
        moments = [(t, pts * clip.time_base) for t, pts in enumerate(times)]
        begun = [moment for moment in moments if part.has_begun(*moment)]
        if not begun:
            raise part.past_the_end(clip.name, *moments[-1])
        self.first, self.count = begun[0][0], sum(not part.is_over(*moment) for moment in begun)
        if not self.count:
            raise part.without_frames(clip.name)
        self.whole, self._times = clip, times[self.first :][: self.count]
        self.name, self.size, self.notes = clip.name, clip.size, clip.notes
        self.rate, self.time_base, self.profile = clip.rate, clip.time_base, clip.profile

    def frame_name(self, t: int) -> str:
        """See Clip."""
        return self.whole.frame_name(t)

    def frames(self, start: int = 0) -> Iterator[Frame]:
        """See Clip."""
        return islice(self.whole.frames(self.first + start), max(0, self.count - start))

    def unclipped(self, start: int = 0) -> Iterator[np.ndarray]:
        """See `losh.core.media.videos.unclipped_frames`."""
        images = unclipped_frames(self.whole, self.first + start)
        return islice(images, max(0, self.count - start))

    def times(self) -> Iterable[int]:
        """See Clip."""
        return self._times


def _cut(clip: Clip, part: Range) -> Clip:
    return clip if part == WHOLE else ClipPart(clip, part)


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
    if not path.exists():
        raise UserError(f"{path} does not exist", "Give a video file, or a folder of images")
    if path.is_dir():
        return _cut(ImageFolder(path, folder_rate), part)
    if not path.is_file():
        raise UserError(
            f"{path} is not a regular file, and a clip is read twice", "Save it to a file first"
        )
    if is_raw(path):
        return _cut(PictureFile(path, folder_rate), part)
    if rate is not None:
        raise UserError(
            f"--rate is for a folder of images, and {path} is a file with a frame rate of its own",
            "Leave --rate out",
        )
    if _is_animated_webp(path):
        return _cut(AnimatedWebP(path), part)
    return VideoFile(path, part=part, watch=watch)
