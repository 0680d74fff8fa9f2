"""Write videos: pictures with a clip's times and sound, and the strip of sentences below."""

import math
import re
import struct
import tempfile
import textwrap
import zlib
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from fractions import Fraction
from functools import partial
from pathlib import Path

import av
import cv2
import numpy as np
from av.video.reformatter import ColorRange
from PIL import Image, ImageDraw, ImageFont

from losh.core.media.containers import open_media
from losh.core.media.decoding import HDR, Colours
from losh.core.runtime.files import atomic_write
from losh.errors import UserError
from losh.video_tool.predict.clips import Clip, Frame, refusing
from losh.video_tool.predict.marks import MARK, png_chunk
from losh.video_tool.predict.sound import PCM, SoundTrack
from losh.video_tool.predict.timecodes import TRACK_RATES, whole_rate

X264 = {"crf": "18", "preset": "veryfast", "bf": "0"}
"""Close to the source, and fast. Without B-frames packets are in the order of their times, and the
last one's duration ends the video.
"""
QUICK = {"crf": "19", "preset": "superfast"}
"""About as close in half the time, for a file that may be half as large again."""
VP9 = {"b": "0", "deadline": "good", "cpu-used": "5", "row-mt": "1", "lag-in-frames": "0"}
PRORES = {"profile": "4", "vendor": "apl0"}
"""ProRes 4444. The encoder prores_aw takes a third of the time of prores_ks."""
MUXER = {"movflags": "+faststart"}
"""Play before the whole file is there."""
AW_PRIMARIES, AW_TRANSFERS = (1, 5, 6, 9, 11, 12), (1, 16, 18)
"""The colour tags that prores_aw writes; it drops others."""
WIDE = (9, 11, 12)
"""The primaries of BT.2020 and P3."""
LONGEST = {"libx264": 16384, "libvpx-vp9": 16384, "prores_aw": 65535}
"""Pixels of a side, by codec."""
BLACK = np.array([16, 128, 128], np.uint16) << 8
"""As Y, Cb and Cr of 16 bits."""
ROOM = "pixel shape"
"""A WebM track's name of as many bytes as `_shape_pixels` needs."""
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
    is_stored: bool = False
    """Pictures of the clip's stored size get its pixel shape; else pixels are square."""
    colours: Colours | None = None
    """None: the clip's."""

    def check(self, what: str, height: int, width: int) -> None:
        """Raise a UserError, which begins with `what`, if the codec cannot hold this size."""
        if max(height, width) > (limit := LONGEST.get(self.codec, math.inf)):
            raise UserError(
                f"{what} would be {width} x {height}, and its codec holds {limit:,} pixels a side",
                "Shrink the video, or write PNGs instead",
            )


OVERLAY = Encoding("mp4", "libx264", "yuv420p", X264 | QUICK, "aac", pad=True)
"""Plays everywhere."""
_Matte = partial(Encoding, is_stored=True, colours=Colours())
_Cutout = partial(Encoding, is_stored=True)
MATTES = {
    ".mp4": _Matte("mp4", "libx264", "yuv420p", X264 | {"crf": "6"}),
    ".mov": _Matte("mov", "prores_aw", "yuv444p10le", PRORES),
    ".webm": _Matte("webm", "libvpx-vp9", "yuv420p", VP9 | {"lossless": "1"}),
}
CUTOUTS = {
    ".mov": _Cutout("mov", "prores_aw", "yuva444p10le", PRORES, PCM),
    ".webm": _Cutout("webm", "libvpx-vp9", "yuva420p", VP9 | {"crf": "12"}, "libopus"),
}


class VideoWriter:
    """Writes pictures with the clip's frame times, timecode, colour tags and sound.

    Attributes:
        notes: warnings, each one line; complete at the end.
    """

    def __init__(
        self,
        container: av.container.OutputContainer,
        clip: Clip,
        encoding: Encoding,
        is_part: bool,
    ) -> None:
        """Add the video's stream. A part begins at time 0, and has only its own sound."""
        self.container, self.clip, self.notes = container, clip, list[str]()
        self.colours = colours = encoding.colours or clip.colours
        codec = encoding.codec
        has_tags = colours.primaries in AW_PRIMARIES and colours.transfer in AW_TRANSFERS
        if codec == "prores_aw" and (clip.stored_size[1] % 2 or not has_tags):  # even widths only
            codec = "prores_ks"
        rate, tags = self._timecode(encoding)
        stream = container.add_stream(codec, rate=rate, options=encoding.options)
        assert isinstance(stream, av.VideoStream)
        stream.metadata.update(tags)
        self.stream, self.encoding, self.tick = stream, encoding, clip.time_base
        if clip.is_steady and (1 / clip.rate) % self.tick:
            self.tick = Fraction(1, clip.rate.numerator * math.ceil(1000 / clip.rate.numerator))
        context = stream.codec_context
        context.pix_fmt, context.time_base = encoding.pixels, self.tick
        context.colorspace, context.color_primaries, context.color_trc = colours
        context.color_range = ColorRange.MPEG
        self.durations: dict[int, int] = {}
        self.is_part, self.origin, self.first, self.end = is_part, 0, 0, 0
        """The clip's `pts` at which the video begins and of its first frame; its ticks so far."""
        self.tracks: list[SoundTrack] = []
        self.planes = clip.stored(as_rgb=False)

    def _timecode(self, encoding: Encoding) -> tuple[Fraction, dict[str, str]]:
        """Return the stream's rate, at which FFmpeg counts its timecode, and the tag of that."""
        clip, clock = self.clip, self.clip.clock
        if not clip.timecode:
            return clip.rate, {}
        # One frame alone is steady at any rate.
        for rate in [clip.rate] * (clip.is_steady and clip.count > 1) + [clock.rate]:
            if encoding.container == "webm" or whole_rate(rate) in TRACK_RATES:
                seconds = next(iter(clip.times())) * clip.time_base
                return rate, {"timecode": str(clock.at(seconds, rate))}
        self.notes.append(
            f"a .{encoding.container} holds no timecode at {float(clock.rate):.5g} frames a "
            "second: it is left out"
        )
        return clip.rate, {}

    def write(self, picture: np.ndarray, frame: Frame) -> None:
        """Write uint8 [H, W, 3] RGB or [H, W, 4] RGBA at the frame's time; all have one size."""
        odd = (picture.shape[0] % 2, picture.shape[1] % 2)
        context = self.stream.codec_context
        if any(odd) and self.encoding.pad:
            picture = np.pad(picture, ((0, odd[0]), (0, odd[1]), (0, 0)), "edge")
        elif any(odd) and self.encoding.codec == "libx264" and not context.is_open:
            context.pix_fmt = "yuv444p"
            self.notes.append(
                "H.264 holds an odd width or height only in 4:4:4, which some editors do not "
                "read; a .mov has no such limit"
            )
        form = "rgba" if picture.shape[2] == 4 else "rgb24"
        self._encode(av.VideoFrame.from_numpy_buffer(np.ascontiguousarray(picture), form), frame)

    def cut_out(self, alpha: np.ndarray, frame: Frame) -> None:
        """Write the clip's next frame with its own values, and uint8 [H, W] of the stored size.

        It is black where it is transparent. VP9 shares colours between neighbours, so there a
        margin keeps black out of the object's edge.
        """
        is_vp9 = self.encoding.codec == "libvpx-vp9"
        kept = cv2.dilate(alpha, np.ones((7, 7), np.uint8)) if is_vp9 else alpha
        planes = next(self.planes).transpose(2, 0, 1)
        blacked = [np.where(kept, *pair) for pair in zip(planes, BLACK, strict=True)]
        values = np.asarray(cv2.merge([*blacked, alpha * np.uint16(257)]), np.uint16)
        image = av.VideoFrame.from_ndarray(values, format="yuva444p16le")
        image.colorspace, image.color_range = self.colours.matrix, ColorRange.MPEG
        self._encode(image, frame)

    def _encode(self, image: av.VideoFrame, frame: Frame) -> None:
        clip, context = self.clip, self.stream.codec_context
        if not context.is_open:
            self.encoding.check("a video", image.height, image.width)
            context.height, context.width = image.height, image.width
            is_stored = self.encoding.is_stored and (image.height, image.width) == clip.stored_size
            if is_stored and clip.aspect != 1:
                context.sample_aspect_ratio = clip.aspect
                if self.encoding.container == "webm":
                    self.stream.metadata["title"] = ROOM
            self.first, self.origin = frame.pts, frame.pts if self.is_part else 0
            self._add_sound()  # before the file's header is written
        pts, duration = frame.pts - self.origin, frame.duration
        if clip.is_steady:
            number = round((frame.pts - self.first) * clip.time_base * clip.rate)
            duration = round(1 / clip.rate / self.tick)
            pts = round((self.first - self.origin) * clip.time_base / self.tick) + number * duration
        assert context.pix_fmt is not None
        image = self.colours.convert(image, context.pix_fmt)
        image.pts, image.time_base, self.durations[pts] = pts, self.tick, duration
        try:
            packets = self.stream.encode(image)
        except av.error.ExternalError, av.error.ArgumentError:  # x264 does not say why
            raise UserError(
                f"a video of {image.width} x {image.height} cannot be encoded: memory ran out",
                "Shrink the video, or write PNGs instead",
            ) from None
        self.mux(packets)

    def mux(self, packets: list[av.Packet]) -> None:
        """Write packets of pictures, each after the sound up to its time."""
        for packet in packets:
            # No later frame ends the last one. A file may lack its duration: then the mean rate
            # gives it.
            duration = self.durations.pop(packet.pts or 0, 0)
            packet.duration = duration or max(1, round(1 / self.clip.rate / self.tick))
            self.end = (packet.pts or 0) + packet.duration
            for track in self.tracks:
                track.write_until((packet.pts or 0) * self.tick)
            self.container.mux(packet)

    def finish(self) -> None:
        """Write what the encoders still hold, and the rest of the sound."""
        self.mux(self.stream.encode(None))
        for track in self.tracks:
            track.write_until(self.end * self.tick if self.is_part else math.inf)
            self.container.mux(track.stream.encode(None))

    def close(self) -> None:
        """Let go of the clip's file."""
        for reader in self.planes, *(track.pieces for track in self.tracks):
            reader.close()

    def _add_sound(self) -> None:
        clip, codec = self.clip, self.encoding.sound
        if not (clip.sound and codec):
            return
        begin = clip.start + self.origin * clip.time_base
        with open_media(clip.sound) as source:
            for number, track in enumerate(source.streams.audio, 1):
                if track.cctx and track.cctx.format and track.cctx.sample_rate:
                    self.tracks.append(SoundTrack(self.container, codec, track, begin, self.notes))
                else:
                    self.notes.append(f"sound track {number} cannot be decoded: it is left out")


@contextmanager
def encoded(
    path: Path, clip: Clip, encoding: Encoding, is_part: bool = False
) -> Iterator[VideoWriter]:
    """Yield a writer into `path` itself, which is whole when the block ends well."""
    options = MUXER if encoding.container == "mp4" else {}
    file = av.open(str(path.absolute()), "w", format=encoding.container, options=options)
    file.metadata["comment"] = MARK
    try:
        with closing(VideoWriter(file, clip, encoding, is_part)) as writer:
            yield writer
            writer.finish()
        has_room = writer.stream.metadata.get("title") == ROOM
    except BaseException:
        with suppress(av.error.FFmpegError):  # it would hide the first error
            file.close()
        raise
    file.close()
    if has_room:
        _shape_pixels(path, clip)


def trial_encode(what: str, clip: Clip, encoding: Encoding) -> None:
    """Write one small frame with the clip's rate, tags and sound, and throw it away.

    Raises:
        UserError: FFmpeg refuses them; it begins with `what`.
    """
    frame = Frame(np.zeros((16, 16, 3), np.uint8), next(iter(clip.times())), 0)
    with (
        refusing(
            f"{what} cannot hold the frame rate or the sound of {clip.name}",
            "Name a file of another ending, or write PNGs instead",
        ),
        suppress(OSError),  # of the temporary folder, which says nothing of the output
        tempfile.TemporaryDirectory() as folder,
        encoded(Path(folder, "trial"), clip, encoding, is_part=True) as writer,
    ):
        writer._encode(av.VideoFrame.from_ndarray(frame.image), frame)


def _shape_pixels(path: Path, clip: Clip) -> None:
    """Give a WebM the size at which it is shown, which PyAV cannot set.

    Matroska's elements DisplayWidth and DisplayHeight (RFC 9559) join the element Video in place of
    the track's name, so that nothing else in the file moves.
    """
    shown = struct.pack(">3sI3sI", b"\x54\xb0\x84", clip.size[1], b"\x54\xba\x84", clip.size[0])
    with path.open("r+b") as file:
        pattern = rb"(?s)\x53\x6e\x8b" + ROOM.encode() + rb"(.*?\xe0)([\x80-\xf0])(?=\xb0)"
        found = re.search(pattern, file.read(4096))
        assert found is not None
        file.seek(found.start())
        file.write(found[1] + bytes([ord(found[2]) + len(shown)]) + shown)


@contextmanager
def video_writer(path: Path, clip: Clip) -> Iterator[VideoWriter]:
    """Yield a writer of H.264 and AAC in mp4; `path` appears, whole, when the block ends well.

    Raises:
        UserError: it cannot be written there.
    """
    refusal = refusing(f"{path} cannot be written")
    with refusal, atomic_write(path) as part, encoded(part, clip, OVERLAY) as writer:
        yield writer


def colour_chunk(clip: Clip) -> bytes:
    """Return the PNG chunk that says what the clip's RGB means; nothing where sRGB is near."""
    _, primaries, transfer = clip.colours
    if clip.profile:
        body = b"iCCPprofile\0\0" + zlib.compress(clip.profile)
    elif primaries in WIDE or transfer in HDR:
        body = b"cICP" + bytes([primaries, transfer, 0, 1])  # RGB of full range
    else:
        return b""
    return png_chunk(body)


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
