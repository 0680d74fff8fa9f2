"""Write videos: pictures with a clip's times and sound, and the strip of sentences below."""

import errno
import math
import textwrap
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from fractions import Fraction
from itertools import dropwhile
from pathlib import Path

import av
import numpy as np
from av.video.reformatter import ColorPrimaries, ColorRange, Colorspace, ColorTrc
from PIL import Image, ImageDraw, ImageFont

from losh.core.runtime.files import atomic_write
from losh.errors import UserError, reason
from losh.predict.clips import Clip, Frame, sound_track

X264 = {"crf": "18", "preset": "veryfast", "bf": "0"}
"""Close to the source, and fast. Without B-frames packets are in the order of their times, and the
last one's duration ends the video.
"""
VP9 = {"b": "0", "deadline": "good", "cpu-used": "5", "row-mt": "1", "lag-in-frames": "0"}
PRORES = {"profile": "4", "vendor": "apl0"}
"""ProRes 4444. The encoder prores_aw takes a third of the time of prores_ks."""
MUXER = {"movflags": "+faststart"}
"""Play before the whole file is there."""
DISK_FULL = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
COLOURS = (
    (64, 160, 255),
    (255, 64, 64),
    (255, 200, 0),
    (64, 220, 96),
    (230, 96, 255),
    (0, 220, 220),
    (255, 140, 40),
    (200, 200, 200),
)
"""RGB, one per sentence; the ninth sentence has the first colour again."""
BACKGROUND, INK = (24, 24, 24), (240, 240, 240)
MAX_LINES = 6
"""Of one sentence; a longer one ends in an ellipsis."""


@dataclass(frozen=True)
class Encoding:
    """How a video is stored, in FFmpeg's names."""

    container: str
    codec: str
    pixels: str
    options: dict[str, str] = field(default_factory=dict)
    sound: str | None = None
    """The codec of the clip's sound; None: silent."""
    pad: bool = False
    """Repeat the last row or column of an odd side, which H.264 in 4:2:0 cannot hold."""


OVERLAY = Encoding("mp4", "libx264", "yuv420p", X264, "aac", pad=True)
"""Plays everywhere."""
MATTES = {
    ".mp4": Encoding("mp4", "libx264", "yuv420p", X264 | {"crf": "6"}),
    ".mov": Encoding("mov", "prores_aw", "yuv444p10le", PRORES),
    ".webm": Encoding("webm", "libvpx-vp9", "yuv420p", VP9 | {"lossless": "1"}),
}
CUTOUTS = {
    ".mov": Encoding("mov", "prores_aw", "yuva444p10le", PRORES, "pcm_s16le"),
    ".webm": Encoding("webm", "libvpx-vp9", "yuva420p", VP9 | {"crf": "12"}, "libopus"),
}


class VideoWriter:
    """Writes pictures with the times of the clip's frames, and the clip's sound.

    Attributes:
        notes: warnings, each one line; complete at the end.
    """

    def __init__(
        self,
        container: av.container.OutputContainer,
        clip: Clip,
        encoding: Encoding = OVERLAY,
        is_part: bool = False,
    ) -> None:
        """Add the video's stream. A part begins at time 0, and has only its own sound."""
        self.container, self.clip, self.notes = container, clip, list[str]()
        codec = encoding.codec
        if codec == "prores_aw" and clip.size[1] % 2:  # which takes only even widths
            codec = "prores_ks"
        stream = container.add_stream(codec, rate=clip.rate, options=encoding.options)
        assert isinstance(stream, av.VideoStream)
        self.stream, self.encoding = stream, encoding
        context = stream.codec_context
        context.pix_fmt, context.time_base = encoding.pixels, clip.time_base
        context.colorspace, context.color_range = Colorspace.ITU709, ColorRange.MPEG
        context.color_primaries, context.color_trc = ColorPrimaries.BT709, ColorTrc.BT709
        self.durations: dict[int, int] = {}
        self.is_part, self.origin, self.end = is_part, 0, 0
        """The clip's time at which the video begins, and its length so far, in `time_base`."""
        self.sound = self._write_sound()
        self.heard = Fraction(0)
        """Seconds of sound that are written."""

    def write(self, picture: np.ndarray, frame: Frame) -> None:
        """Write uint8 [H, W, 3] RGB or [H, W, 4] RGBA at the frame's time; all have one size."""
        odd = (picture.shape[0] % 2, picture.shape[1] % 2)
        context = self.stream.codec_context
        if self.encoding.pad:
            picture = np.pad(picture, ((0, odd[0]), (0, odd[1]), (0, 0)), "edge")
        elif any(odd) and self.encoding.codec == "libx264" and not context.is_open:
            context.pix_fmt = "yuv444p"
            self.notes.append(
                "H.264 holds an odd width or height only in 4:4:4, which some editors do not "
                "read; a .mov has no such limit"
            )
        if not context.is_open:
            self.stream.height, self.stream.width = picture.shape[:2]
            self.origin = frame.pts if self.is_part else 0
            next(self.sound, None)  # adds its stream, before the file's header is written
        form = "rgba" if picture.shape[2] == 4 else "rgb24"
        image = av.VideoFrame.from_ndarray(np.ascontiguousarray(picture), format=form)
        image = image.reformat(
            format=context.pix_fmt,
            dst_colorspace=Colorspace.ITU709,
            dst_color_range=ColorRange.MPEG,
        )
        image.pts, image.time_base = frame.pts - self.origin, self.clip.time_base
        self.durations[frame.pts - self.origin] = frame.duration
        try:
            packets = self.stream.encode(image)
        except (av.error.ExternalError, av.error.ArgumentError):  # x264 does not say which
            raise UserError(
                f"a video of {image.width} x {image.height} cannot be encoded: memory ran out, "
                "or a side is above the limit of 16,384",
                "Shrink the video, or write PNGs instead",
            ) from None
        self.mux(packets)

    def mux(self, packets: list[av.Packet]) -> None:
        """Write packets of pictures, each after the sound up to its time."""
        for packet in packets:
            # No later frame ends the last one. A file may lack its duration: then the mean rate
            # gives it.
            duration = self.durations.pop(packet.pts or 0, 0)
            packet.duration = duration or max(1, round(1 / self.clip.rate / self.clip.time_base))
            self.end = (packet.pts or 0) + packet.duration
            self._hear((packet.pts or 0) * self.clip.time_base)
            self.container.mux(packet)

    def finish(self) -> None:
        """Write what the encoders still hold, and the rest of the sound."""
        self.mux(self.stream.encode(None))
        self._hear(self.end * self.clip.time_base if self.is_part else math.inf)
        if len(self.container.streams) > 1:
            self.container.mux(self.container.streams.audio[0].encode(None))

    def _hear(self, seconds: Fraction | float) -> None:
        while self.heard < seconds and (heard := next(self.sound, None)) is not None:
            self.heard = heard

    def _write_sound(self) -> Generator[Fraction]:
        """Encode the first sound track step by step; yield the seconds that are written.

        Damage ends the sound, not the work.
        """
        codec = self.encoding.sound
        if not (self.clip.sound and codec):
            return
        with av.open(str(self.clip.sound), metadata_errors="ignore") as source:
            track = sound_track(source)
            assert track is not None
            rates = av.Codec(codec, "w").audio_rates or [track.sample_rate]
            rate = track.sample_rate if track.sample_rate in rates else 48000
            output = self.container.add_stream(codec, rate=rate)
            assert isinstance(output, av.AudioStream)
            output.codec_context.layout = "mono" if track.layout.nb_channels == 1 else "stereo"
            yield (heard := Fraction(0))
            begin = self.clip.start + self.origin * self.clip.time_base
            # A decoder needs a few packets before its sound is right.
            packets = dropwhile(
                lambda packet: packet.pts is not None and packet.pts * packet.time_base < begin - 1,
                source.demux(track),
            )
            try:
                for frame in (frame for packet in packets for frame in packet.decode()):
                    if frame.pts is not None and frame.time_base is not None:
                        frame.pts -= round(begin / frame.time_base)
                        if frame.pts < 0:  # WebM would shift the pictures
                            continue
                        heard = frame.pts * frame.time_base
                    heard += Fraction(frame.samples, frame.sample_rate)
                    self.container.mux(output.encode(frame))
                    yield heard
            except (av.error.FFmpegError, ValueError) as error:
                if isinstance(error, OSError) and error.errno in DISK_FULL:
                    raise
                self.notes.append(f"the sound is damaged ({reason(error)}): it ends early")


@contextmanager
def encoded(
    path: Path, clip: Clip, encoding: Encoding, is_part: bool = False
) -> Iterator[VideoWriter]:
    """Yield a writer into `path` itself, which is whole when the block ends well."""
    options = MUXER if encoding.container == "mp4" else {}
    file = av.open(str(path.absolute()), "w", format=encoding.container, options=options)
    try:
        writer = VideoWriter(file, clip, encoding, is_part)
        with closing(writer.sound):
            yield writer
            writer.finish()
    except BaseException:
        with suppress(av.error.FFmpegError):  # it would hide the first error
            file.close()
        raise
    file.close()


@contextmanager
def video_writer(path: Path, clip: Clip) -> Iterator[VideoWriter]:
    """Yield a writer of H.264 and AAC in mp4; `path` appears, whole, when the block ends well.

    Raises:
        UserError: it cannot be written there.
    """
    try:
        with atomic_write(path) as part, encoded(part, clip, OVERLAY) as writer:
            yield writer
    except MemoryError:  # PyAV's is an FFmpegError too
        raise
    except av.error.FFmpegError as error:
        raise UserError(f"{path} cannot be written ({reason(error)})") from None


def legend(
    sentences: Sequence[str],
    height: int,
    width: int,
    colours: Sequence[tuple[int, int, int]] = COLOURS,
) -> np.ndarray:
    """Draw the strip below a picture of this size in pixels: each sentence next to its colour.

    uint8 [h, W, 3].
    """
    import matplotlib  # its font has Latin, Greek, Cyrillic, Hebrew, Arabic and more

    size = max(11, min(round(0.035 * height), round(0.06 * width), 40))
    font = ImageFont.truetype(f"{matplotlib.get_data_path()}/fonts/ttf/DejaVuSans.ttf", size)
    edge, step = max(2, size // 3), round(1.3 * size)
    left = 2 * edge + size
    blocks = [_wrap(sentence, font, max(size, width - left - edge)) for sentence in sentences]
    image = Image.new("RGB", (width, sum(step * len(lines) + edge for lines in blocks)), BACKGROUND)
    draw, top = ImageDraw.Draw(image), edge // 2
    for i, lines in enumerate(blocks):
        square = top + size // 6
        draw.rectangle(
            (edge, square, edge + size - 1, square + size - 1), colours[i % len(colours)]
        )
        for n, line in enumerate(lines):
            draw.text((left, top + n * step), line, INK, font)
        top += step * len(lines) + edge
    return np.asarray(image)


def _wrap(text: str, font: ImageFont.FreeTypeFont, width: int) -> list[str]:
    """Break a text into lines of at most `width` pixels, between words where it can."""
    lines = list[str]()
    most = math.ceil(width / font.getlength("i"))  # of the narrowest letter
    text = text[: (MAX_LINES + 1) * (most + 1)]
    for columns in range(min(len(text), most), 0, -1):
        lines = textwrap.wrap(text, columns, max_lines=MAX_LINES, placeholder="…")
        if max(map(font.getlength, lines)) <= width:
            break
    return lines
