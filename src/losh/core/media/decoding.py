"""Read frames and masks from videos, images and palette images.

All functions raise a UserError that names the file if it is missing or damaged.
"""

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

import av
import numpy as np
from av.filter import Graph
from av.sidedata.sidedata import Type as SideDataType
from av.stream import Disposition
from av.video.reformatter import ColorRange, VideoReformatter
from PIL import Image

from losh.core.media.containers import demux, is_merged, late_streams, open_media
from losh.core.media.images import FETCH_AGAIN, VOID, open_image
from losh.core.runtime.files import is_file
from losh.core.runtime.limits import check_pixels
from losh.core.runtime.user_files import read_limited
from losh.errors import UserError, reason

RESTORE = "Restore it, or repeat the download stage"
DEEP = (".png", ".tif", ".tiff")
"""Images that may have 16 bits a pixel."""
HDR = (16, 18)
"""Transfer functions PQ and HLG (ITU-T H.273): phones record them."""
HDR_NOTE = (
    "is HDR, read without tone mapping: models and labels' pictures get pale colours, so convert "
    "it to SDR for those. A cut-out stays HDR"
)
BT709, BT601, BT2020 = 1, 6, 9
YCGCO = 8
SCALED = (0, 1, 2, 3, 4, 5, 6, 7, 9)
"""The matrices that FFmpeg's scaler converts, or has a default for."""
FROM_YCGCO = np.array([[1, -1, 1], [1, 1, 0], [1, -1, -1]])
"""To RGB (ITU-T H.273)."""
MATRIX_NOTE = (
    "has a colour matrix that FFmpeg cannot convert (number {} of H.273). It is read with the "
    "nearest usual one, so its colours may be off"
)
UNTAGGED = (0, 2, 3)
"""Colour tags that are reserved or unspecified; as a matrix, 0 is RGB."""
INTERLACED_NOTE = (
    "is interlaced and read as it is: moving edges look combed. Deinterlace it first: "
    "ffmpeg -i IN -vf yadif OUT.mp4"
)
TRANSPARENT_NOTE = (
    "has transparency, which is ignored: hidden colours are read. Put it on a background first"
)
_DARK_NOTE = (
    "has more than 8 bits and uses little of their range, so it is read nearly black. Save it as "
    "TIFF, whose values are stretched"
)
_LATE_NOTES = {
    "video": "has another video that begins midway, which is not read. If recordings were joined, "
    "give each on its own",
    "audio": "has a sound track that begins midway, which is left out",
}
_MERGED_NOTE = (
    "joins recordings that number their tracks differently: the last picture before each such join "
    "is left out"
)
_OF_TEXT = ("ansi", "bintext", "xbin", "idf")
"""Codecs by which FFmpeg draws a text file as a video."""
PLANES = "yuv444p16le"
"""Holds the values of any video without loss."""
DEFAULT_RATE = Fraction(25)
"""For a video that has no frame rate (a bare H.264 stream)."""
SIDE_DATA_TYPES = 64
"""More than FFmpeg has: version 8 has 32."""
CUT_SHORT = 0.9
"""A video that has less than this part of the frames in its header is incomplete (ours)."""
NOT_CODED = 8
"""Bytes at most of the packet by which Xvid and DivX skip a time slot."""
SLACK = 2
"""Pixels by which a mask may differ from its video (our choice): encoders round an odd size to an
even one.
"""
NOTHING = "none"
"""The instance of a sentence without objects (MeViS): an empty mask in every frame."""


class Colours(NamedTuple):
    """What a video's values mean, by the numbers of ITU-T H.273."""

    matrix: int = BT709
    primaries: int = BT709
    transfer: int = BT709

    @classmethod
    def of(cls, frame: av.VideoFrame) -> "Colours":
        """Return a frame's tags, with a matrix that all codecs hold, and guess as players do.

        Without a tag they take BT.709 from 1280 pixels wide or above 576 high, and else BT.601.
        """
        matrix = _usual_matrix(frame)
        if matrix in UNTAGGED and not frame.format.is_rgb and not frame.format.has_palette:
            matrix = BT709 if frame.width >= 1280 or frame.height > 576 else BT601
        matrix = {5: BT601, BT601: BT601, BT2020: BT2020}.get(matrix, BT709)
        primaries, transfer = int(frame.color_primaries), int(frame.color_trc)
        if primaries in UNTAGGED:
            primaries = BT2020 if matrix == BT2020 else BT709
        return cls(matrix, primaries, BT709 if transfer in UNTAGGED else transfer)

    def convert(self, frame: av.VideoFrame, form: str) -> av.VideoFrame:
        """Return a frame in a YUV format of limited range, with this matrix and these tags."""
        frame = frame.reformat(
            format=form, dst_colorspace=self.matrix, dst_color_range=ColorRange.MPEG
        )
        frame.color_primaries, frame.color_trc = self.primaries, self.transfer
        return frame


def damaged(what: str) -> UserError:
    """Return the error of a published file that must be fetched again."""
    return UserError(what, FETCH_AGAIN)


def video_streams(container: av.container.InputContainer) -> list[av.VideoStream]:
    """Return a file's video streams without covers, the one that players show first."""
    streams = (s for s in container.streams.video if not s.disposition & Disposition.attached_pic)
    return sorted(
        streams,
        key=lambda s: (
            s.disposition & Disposition.default,
            s.cctx.width * s.cctx.height if s.cctx else 0,
        ),
        reverse=True,
    )


def shown_stream(container: av.container.InputContainer) -> av.VideoStream | None:
    """Return the video that players show; None without one. Refuse it if it has no decoder."""
    stream = next(iter(video_streams(container)), None)
    if stream is not None and not stream.cctx:
        raise UserError(f"{container.name} has a codec that FFmpeg lacks", "Export it as H.264")
    return stream


def video_notes(path: Path) -> list[str]:
    """Return how a video is read otherwise than players show it: its streams, its first frame.

    Each note is a line that goes after the file's name.
    """
    notes: list[str] = []
    # Damage is reported where all frames are read.
    with open_media(path) as container, suppress(av.error.FFmpegError):
        stream = shown_stream(container)
        if stream is None:
            return notes
        if stream.codec_context.color_trc in HDR:
            notes.append(HDR_NOTE)
        if (videos := len(video_streams(container))) > 1:
            size = f"{stream.cctx.width} x {stream.cctx.height}"
            notes.append(f"holds {videos} videos: the one that players show is read, of {size}")
        notes += [note for kind, note in _LATE_NOTES.items() if kind in late_streams(container)]
        notes += [_MERGED_NOTE] if is_merged(container) else []
        frames: Iterator[Any] = (frame for packet in demux(stream) for frame in packet.decode())
        if (frame := next(frames, None)) is None:
            return notes
        if frame.colorspace not in (*SCALED, YCGCO) and not frame.format.is_rgb:
            notes.append(MATRIX_NOTE.format(frame.colorspace))
        is_deep_grey = re.fullmatch(r"gray1\d[lb]e", frame.format.name)
        if is_deep_grey and 0 < frame.to_ndarray(format="gray16le").max() < 2**13:
            notes.append(_DARK_NOTE)
        if frame.interlaced_frame:
            notes.append(INTERLACED_NOTE)
        # WebM keeps alpha beside the picture; a GIF has the channel even where it is opaque.
        beside = {key.lower(): value for key, value in stream.metadata.items()}.get("alpha_mode")
        inside = frame.format.has_palette or any(c.is_alpha for c in frame.format.components)
        frame.colorspace = _usual_matrix(frame)
        if beside == "1" or (inside and frame.to_ndarray(format="rgba")[..., 3].min() < 255):
            notes.append(TRANSPARENT_NOTE)
    return notes


def is_transparent(image: Image.Image) -> bool:
    """Whether any pixel of an image is not opaque."""
    return image.has_transparency_data and np.asarray(image.convert("RGBA"))[..., 3].min() < 255


def one_size_advice(height: int, width: int) -> str:
    """Return how to give all frames of a video this size, with bars instead of distortion."""
    size = f"{width + width % 2}:{height + height % 2}"
    return (
        f'Give it one size first: ffmpeg -i IN -vf "scale=iw*sar:ih,scale={size}:'
        f'force_original_aspect_ratio=decrease,pad={size}:-1:-1,setsar=1" OUT.mp4'
    )


def promised_frames(path: Path, stream: av.VideoStream) -> int:
    """Return the number of pictures that a file says it has; 0 if it does not say.

    An AVI's header counts time slots, also skipped ones. Its index lists the pictures, but is lost
    with the file's end.
    """
    if stream.container.format.name == "avi" and _riff_is_whole(path):
        return sum(entry.size > NOT_CODED for entry in stream.index_entries)
    return stream.frames


def _riff_is_whole(path: Path) -> bool:
    """Whether an AVI is as long as its RIFF chunks say, of which it has one per gigabyte."""
    with path.open("rb") as file:
        while file.read(4) == b"RIFF":
            size = int.from_bytes(file.read(4), "little")
            if size == 0xFFFFFFFF:  # written to a pipe: no number in its header is true
                break
            if file.seek(size, os.SEEK_CUR) > path.stat().st_size:
                return False
    return True


class VideoDecoder:
    """Decode a file's video, for datasets and for prediction. Methods raise PyAV's errors.

    Attributes:
        rate: frames per second by the header, the mean where there is no fixed rate.
        usual_rate: that of most frames, where some are missing or late.
        time_base: seconds of one unit of a frame's `pts`.
        start: seconds of the file's clock at which it begins to play; `start_pts` in `time_base`.
        promised: the frames that the header counts, with those that an edit list hides; or 0.
        timecode: of the first frame, as the file has it; or empty.
    """

    def __init__(self, path: Path, advice: str = FETCH_AGAIN) -> None:
        """Read the header.

        Raises:
            UserError: the file holds no video (with `advice`), or its frames are too large.
        """
        self.name, self.advice = path, advice
        self.path = path.absolute()  # of a relative 10:20.mp4 ffmpeg takes "10:" for a protocol
        with self.open() as stream:
            check_pixels(path, stream.cctx.height, stream.cctx.width)
            self.codec = stream.codec_context.codec.canonical_name
            if self.codec in _OF_TEXT:
                raise UserError(f"{path} is a text, not a video", advice)
            self.container = stream.container.format.name
            self.rate = Fraction(stream.average_rate or stream.guessed_rate or DEFAULT_RATE)
            usual = Fraction(stream.guessed_rate or 0)  # of uneven times, a multiple of the rate
            self.usual_rate = usual if 0.99 < usual / self.rate < 1.5 else self.rate
            self.time_base = Fraction(stream.time_base or 1 / self.rate)
            self.start = Fraction(stream.container.start_time or 0, av.time_base)
            self.start_pts = round(self.start / self.time_base)
            self.promised = promised_frames(self.path, stream)
            self.aspect = stream.sample_aspect_ratio
            tags = (one.metadata for one in (stream, stream.container, *stream.container.streams))
            self.timecode = next(
                (text for one in tags for key, text in one.items() if key.lower() == "timecode"), ""
            )
        self.matrix: np.ndarray | None = None
        self._has_matrix = False

    @contextmanager
    def open(self) -> Iterator[Any]:
        """Open the file; yield the stream that players show."""
        with open_media(self.path) as container:
            stream = shown_stream(container)
            if stream is None:
                raise UserError(f"{self.name} holds no video stream", self.advice)
            stream.cctx.thread_type = "AUTO"
            try:
                yield stream
            finally:
                # PyAV frees a decoder without releasing the GIL, and waits for its threads. These
                # wait for the GIL if they log, as they do once torchvision 0.24 is imported.
                if (decoder := stream.codec_context) is not None:
                    decoder.flush_buffers()

    def decode(self, packets: Iterator[av.Packet]) -> Iterator[av.VideoFrame | Exception]:
        """Yield the packets' frames in order, and the error of each that does not decode."""
        while True:
            try:
                if (packet := next(packets, None)) is None:
                    return
                frames: Any = packet.decode()
            except MemoryError:  # PyAV's is an FFmpegError too, but no fault of the file
                raise
            except av.error.FFmpegError as error:
                yield error
                continue
            if frames and not self._has_matrix:
                self.matrix, self._has_matrix = display_matrix(frames[0]), True
            yield from frames

    def first_seconds(self) -> Fraction:
        """Return when the first frame that decodes is shown, from `start`: sound may be earlier."""
        with self.open() as stream:
            for frame in self.decode(demux(stream)):
                if isinstance(frame, av.VideoFrame):
                    pts = 0 if frame.pts is None else frame.pts - self.start_pts
                    return max(0, pts) * self.time_base
        return Fraction(0)

    def as_shown(
        self, frame: av.VideoFrame, square: bool = True, scaler: VideoReformatter | None = None
    ) -> np.ndarray:
        """Return a frame as players show it: uint8 [H, W, 3] RGB, upright, with `square` pixels.

        Args:
            scaler: one for all frames of a pass; to set it up takes longer than to use it.
        """
        is_stretched = square and self.aspect and self.aspect > 0
        width = max(1, round(frame.width * self.aspect)) if is_stretched else frame.width
        scaler = scaler or VideoReformatter()
        image = scaler.reformat(_tagged(frame), width, format="rgb24").to_ndarray()
        return np.ascontiguousarray(upright(image, self.matrix))

    def as_stored(self, frame: av.VideoFrame, colours: Colours) -> np.ndarray:
        """Return a frame's own values, upright: uint16 [H, W, 3] of Y, Cb and Cr."""
        return upright(colours.convert(_tagged(frame), PLANES).to_ndarray(), self.matrix)


def _tagged(frame: av.VideoFrame) -> av.VideoFrame:
    """Give a frame without a matrix the one that players take; FFmpeg would take BT.601."""
    if frame.colorspace in UNTAGGED[1:] and not frame.format.is_rgb:
        frame.colorspace = Colours.of(frame).matrix
    return _convertible(frame)


def _usual_matrix(frame: av.VideoFrame) -> int:
    """Return a frame's matrix, or for one that is not `SCALED` the nearest that is."""
    if frame.colorspace in SCALED:
        return int(frame.colorspace)
    if frame.colorspace in (10, 14):  # BT.2020's constant luminance, and ICtCp
        return BT2020
    return {5: BT601, 6: BT601, BT2020: BT2020}.get(int(frame.color_primaries), BT709)


def _convertible(frame: av.VideoFrame) -> av.VideoFrame:
    """Return a frame that FFmpeg's scaler takes. No usual matrix is near YCgCo: it becomes RGB."""
    is_ycgco = frame.colorspace == YCGCO and not frame.format.is_rgb
    frame.colorspace = _usual_matrix(frame)
    if not is_ycgco:
        return frame
    planes = frame.reformat(format=PLANES, dst_color_range=ColorRange.MPEG).to_ndarray()
    frame.colorspace = YCGCO
    values = (planes / np.float32(256) - (16, 128, 128)) / 219 * 255
    image = (values @ FROM_YCGCO.T).round().clip(0, 255).astype(np.uint8)
    return av.VideoFrame.from_ndarray(image)


def decode_video(path: Path, as_shown: bool = False, square: bool = True) -> Iterator[np.ndarray]:
    """Yield the frames of a video file in order, uint8 [H, W, 3] RGB.

    They are as stored (published), unless `as_shown`: then upright and with `square` pixels, as in
    prediction. Frames that the decoder marked as corrupt, and a video that ends early, are errors.
    """
    try:
        if not is_file(path):
            raise UserError(f"{path} is missing", RESTORE)
    except OSError as error:
        raise UserError(f"{path} cannot be read ({error.strerror})") from None
    count = promised = 0

    def counted(packets: Iterator[av.Packet]) -> Iterator[av.Packet]:
        nonlocal promised
        for packet in packets:
            promised -= packet.is_discard  # an edit list hides it
            yield packet

    try:
        decoder = VideoDecoder(path)
        promised = decoder.promised
        with decoder.open() as stream:
            for frame in decoder.decode(counted(demux(stream))):
                if isinstance(frame, Exception):
                    raise frame
                if frame.is_corrupt:
                    raise damaged(f"{path} is damaged: frame {count + 1} does not decode")
                count += 1
                if as_shown:
                    yield decoder.as_shown(frame, square)
                else:
                    yield np.ascontiguousarray(_convertible(frame).to_ndarray(format="rgb24"))
    except MemoryError:
        raise
    except (av.error.FFmpegError, OSError, ValueError) as error:
        raise damaged(f"{path} does not decode ({reason(error)}) after {count} frames") from None
    if count == 0 or count < CUT_SHORT * promised:
        raise damaged(f"{path} ends early: {count} of {promised or 'its'} frames decode")


@lru_cache(maxsize=256)
def video_size(path: Path) -> tuple[int, int]:
    """Height and width of a video file in pixels, from its header."""
    try:
        with open_media(path) as container:
            stream = shown_stream(container)
            if stream is None:
                raise ValueError("no video stream")
            return stream.codec_context.height, stream.codec_context.width
    except (av.error.FFmpegError, OSError, ValueError) as error:
        raise damaged(f"{path} does not open as a video ({reason(error)})") from None


@lru_cache(maxsize=256)
def image_size(path: Path) -> tuple[int, int]:
    """Height and width of an image file in pixels, from its header."""
    try:
        with open_image(path) as image:
            return image.height, image.width
    except (OSError, SyntaxError) as error:
        raise damaged(f"{path} does not open as an image ({reason(error)})") from None


def read_bytes(path: Path) -> bytes:
    """Return a file's bytes; an empty file is an error, and so is one above the limit."""
    try:
        data = read_limited(path)
    except OSError as error:
        raise UserError(f"{path} cannot be read ({error.strerror})", RESTORE) from None
    if not data:
        raise damaged(f"{path} is empty")
    return data


def as_rows_first(mask: np.ndarray, height: int, width: int, path: Path) -> np.ndarray:
    """Return a [W, H] (published) or [H, W] mask as bool [H, W] of the video's size.

    The orientation that fits exactly wins; in a square video the mask is transposed, as published.
    """
    for slack in (0, SLACK):
        for upright in (mask.T, mask):
            rows, columns = upright.shape
            if max(abs(rows - height), abs(columns - width)) <= slack:
                nearest = (
                    np.minimum(np.arange(height), rows - 1),
                    np.minimum(np.arange(width), columns - 1),
                )
                return upright[np.ix_(*nearest)]
    raise damaged(
        f"{path} has masks of {mask.shape}, but the video is {height} high and {width} wide"
    )


def read_indices(path: Path) -> np.ndarray:
    """Return an indexed PNG's indices or a grey one's values: uint8 or (16 bits) uint16 [H, W]."""
    try:
        with open_image(path) as image:
            if image.format != "PNG" or image.mode not in ("P", "L", "1", "I;16", "I"):
                raise damaged(
                    f"{path} is {image.format} of mode {image.mode}, not an indexed or grey PNG "
                    "(`losh import-masks` converts the masks of annotation tools)"
                )
            return np.asarray(image.convert("L") if image.mode == "1" else image)
    except PermissionError as error:
        raise UserError(f"{path} cannot be read ({error.strerror})") from None
    except OSError, SyntaxError, ValueError:
        raise damaged(f"{path} is missing or does not decode as an image") from None


def split_objects(indices: np.ndarray, known: Iterable[str] = ()) -> dict[str, np.ndarray]:
    """Return object id -> bool [H, W] for the objects in the image, without void.

    Objects of the video (`known`) that are not in this frame have empty masks.
    """
    present = {str(index) for index in np.unique(indices) if index not in (0, VOID)}
    return {name: indices == int(name) for name in sorted(present | set(known), key=int)}


def display_matrix(frame: av.VideoFrame) -> np.ndarray | None:
    """Return a frame's display matrix a b u c d v x y w, int32 [9], or None.

    Ask only a video's first frame: PyAV's side data and their frame refer to each other, so the
    frame stays in memory until the garbage collector runs.
    """
    try:
        data: Any = frame.side_data.get("DISPLAYMATRIX")
    except ValueError:
        data = _without_unknown_side_data(frame).side_data.get("DISPLAYMATRIX")
    return None if data is None else np.frombuffer(bytes(data), np.int32)


def _without_unknown_side_data(frame: av.VideoFrame) -> Any:
    """Return a frame without the side data that PyAV has no name for, such as EXIF.

    PyAV lists none if it meets one. FFmpeg also gives EXIF's orientation as a display matrix.
    """
    graph = Graph()
    unknown = set(range(SIDE_DATA_TYPES)) - {kind.value for kind in SideDataType}
    source = graph.add_buffer(
        width=frame.width, height=frame.height, format=frame.format, time_base=Fraction(1)
    )
    filters = (graph.add("sidedata", f"mode=delete:type={kind}") for kind in unknown)
    graph.link_nodes(source, *filters, graph.add("buffersink")).configure()
    graph.push(frame)
    return graph.pull()


def upright(image: np.ndarray, matrix: np.ndarray | None) -> np.ndarray:
    """Rotate and mirror an image [H, W, 3] by its display matrix, to the nearest quarter turn.

    The matrix maps (x, y), y down, to (a x + c y, b x + d y).
    """
    if matrix is None:
        return image
    a, b, c, d = (float(matrix[i]) for i in (0, 1, 3, 4))
    if abs(b) + abs(c) > abs(a) + abs(d):
        image, a, d = image.swapaxes(0, 1), c, b
    return image[:: -1 if d < 0 else 1, :: -1 if a < 0 else 1]


def natural(name: str) -> tuple[list[int | str], str]:
    """Return a sort key by which frame2 comes before frame10."""
    parts = re.split(r"([0-9]+)", name.lower())
    return [int(part) if i % 2 else part for i, part in enumerate(parts)], name


def in_frame_order(paths: Iterable[Path]) -> list[Path]:
    """Sort frames by their names: naturally, but seconds by value (0.25 before 0.5).

    Digits after a point are a counter, or of a fixed width, if any end in a needless 0 (take1.10).
    """
    ordered = sorted(paths, key=lambda path: natural(path.name))
    fractions = [digits for path in ordered for digits in re.findall(r"\d\.(\d+)", path.stem)]
    if not fractions or any(digits[1:].endswith("0") for digits in fractions):
        return ordered

    def by_value(path: Path) -> list[Decimal | str]:
        parts = re.split(r"([0-9]+(?:\.[0-9]+(?![.0-9]))?)", path.stem.lower())
        return [Decimal(part) if i % 2 else part for i, part in enumerate(parts)]

    return sorted(ordered, key=by_value)
