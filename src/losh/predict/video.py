"""Write videos: pictures with a clip's times and sound, and the strip of sentences below."""

import math
import textwrap
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import av
import numpy as np
from av.video.reformatter import ColorPrimaries, ColorRange, Colorspace, ColorTrc
from PIL import Image, ImageDraw, ImageFont

from losh.errors import UserError, reason
from losh.predict.clips import Clip, Frame, sound_track
from losh.runtime.files import atomic_write

X264 = {"crf": "18", "preset": "veryfast", "bf": "0"}
"""Close to the source, and fast. Without B-frames packets are in the order of their times, and the
last one's duration ends the video.
"""
MUXER = {"movflags": "+faststart", "max_interleave_delta": "0"}
"""Play before the whole file is there; order sound and pictures by their times, always."""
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


class VideoWriter:
    """Writes pictures with the times of the clip's frames, and the clip's sound.

    H.264 in mp4, 4:2:0, even sides, so that it plays everywhere; the sound is AAC.

    Attributes:
        notes: warnings, each one line; complete at the end.
    """

    def __init__(self, container: av.container.OutputContainer, clip: Clip) -> None:
        self.container, self.clip, self.notes = container, clip, list[str]()
        self.stream = container.add_stream("libx264", rate=clip.rate, options=X264)
        context = self.stream.codec_context
        context.pix_fmt, context.time_base = "yuv420p", clip.time_base
        context.colorspace, context.color_range = Colorspace.ITU709, ColorRange.MPEG
        context.color_primaries, context.color_trc = ColorPrimaries.BT709, ColorTrc.BT709
        self.durations: dict[int, int] = {}

    def write(self, picture: np.ndarray, frame: Frame) -> None:
        """Write uint8 [H, W, 3] RGB at the frame's time; all pictures have one size."""
        # 4:2:0 halves both sides: repeat the last row and column of an odd one.
        odd = (picture.shape[0] % 2, picture.shape[1] % 2)
        picture = np.pad(picture, ((0, odd[0]), (0, odd[1]), (0, 0)), "edge")
        if not self.stream.codec_context.is_open:
            self.stream.height, self.stream.width = picture.shape[:2]
            if self.clip.sound:
                self._write_sound(self.clip.sound)
        image = av.VideoFrame.from_ndarray(np.ascontiguousarray(picture), format="rgb24")
        image = image.reformat(
            format="yuv420p", dst_colorspace=Colorspace.ITU709, dst_color_range=ColorRange.MPEG
        )
        image.pts, image.time_base = frame.pts, self.clip.time_base
        self.durations[frame.pts] = frame.duration
        try:
            packets = self.stream.encode(image)
        except (av.error.ExternalError, av.error.ArgumentError):  # x264 does not say which
            raise UserError(
                f"an overlay of {image.width} x {image.height} cannot be encoded: memory ran out, "
                "or a side is above the limit of 16,384",
                "Shrink the video, or write --masks instead of -o",
            ) from None
        self.mux(packets)

    def mux(self, packets: list[av.Packet]) -> None:
        """Write packets of pictures."""
        for packet in packets:
            # No later frame ends the last one. A file may lack its duration: then the mean rate
            # gives it.
            duration = self.durations.pop(packet.pts or 0, 0)
            packet.duration = duration or max(1, round(1 / self.clip.rate / self.clip.time_base))
            self.container.mux(packet)

    def _write_sound(self, path: Path) -> None:
        """Encode the first sound track; the muxer holds it until the pictures of its time come.

        Damage ends the sound, not the work.
        """
        with av.open(str(path), metadata_errors="ignore") as source:
            track = sound_track(source)
            assert track is not None
            rates = av.Codec("aac", "w").audio_rates or ()
            rate = track.sample_rate if track.sample_rate in rates else 48000
            output = self.container.add_stream("aac", rate=rate)
            output.codec_context.layout = "mono" if track.layout.nb_channels == 1 else "stereo"
            try:
                for frame in source.decode(track):
                    if frame.pts is not None and frame.time_base is not None:
                        frame.pts -= round(self.clip.start / frame.time_base)
                    self.container.mux(output.encode(frame))
                self.container.mux(output.encode(None))
            except (av.error.FFmpegError, ValueError) as error:
                self.notes.append(f"the sound is damaged ({reason(error)}): it ends early")


@contextmanager
def video_writer(path: Path, clip: Clip) -> Iterator[VideoWriter]:
    """Yield a writer; `path` appears, whole, when the block ends well.

    Raises:
        UserError: it cannot be written there.
    """
    with atomic_write(path) as part, av.open(str(part), "w", format="mp4", options=MUXER) as file:
        writer = VideoWriter(file, clip)
        yield writer
        try:
            writer.mux(writer.stream.encode(None))
            file.close()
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
