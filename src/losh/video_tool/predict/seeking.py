"""Read a video file from any frame on, with the pixels of a decode from its beginning.

Containers seek inexactly, and some key frames depend on earlier frames. So a seek looks for one
known packet, and each frame after it is compared with a checksum from the first pass.
"""

import zlib
from array import array
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import chain, islice
from typing import Any

import av
import numpy as np

from losh.core.media.decoding import NOT_CODED, VideoDecoder
from losh.video_tool.predict.ranges import Range
from losh.video_tool.predict.timeline import Timeline

KEY_GAP = 8
"""Frames at least between listed key frames: in Motion JPEG or ProRes every frame is one."""
REORDERED = 32
"""Packets at most by which a frame is stored out of order; H.264 and HEVC allow 16."""
COUNTABLE = {"h264", "hevc", "vp9", "av1", "mpeg2video", "mpeg4", "mjpeg", "prores", "dnxhd"}
"""Codecs with one packet for each progressive frame."""
NO_RATE = 1000
"""Frames a second from which a header may give its clock's rate, for lack of another."""
JITTER = 0.00101
"""Seconds by which times may miss a constant rate: Matroska and FLV round them to milliseconds."""


@dataclass(frozen=True)
class KeyFrame:
    """Where decoding can begin."""

    number: int
    """Of the frame in the video."""
    packet: int
    """Of its packet in the stream."""
    position: int | None
    """The packet's first byte in the file."""
    pts: int | None
    dts: int | None


class FrameIndex:
    """What a first pass learns of a video's frames, from `origin` on.

    Attributes:
        origin: the key frame at which the pass begins; None: the file's beginning.
        first: that frame's number.
        times: of each frame, in `time_base` from the clip's start; they grow.
        durations: of each frame, in the same unit; 0: until the next.
        damage: numbers of the frames at which something did not decode.
        hidden: packets that an edit list hides.
    """

    def __init__(self, decoder: VideoDecoder, wanted: Range) -> None:
        """Begin at the last key frame before `wanted`, where its number is known."""
        self.decoder, self.hidden = decoder, 0
        self.origin = self._key_before(wanted) if wanted.start else None
        self.first = self.origin.number if self.origin else 0
        self.times, self.durations, self.checksums = array("q"), array("q"), array("L")
        self.keys: list[KeyFrame] = []
        self.damage: set[int] = set()

    def scan(self) -> Iterator[tuple[int, Fraction, av.VideoFrame]]:
        """Make the first pass: yield each frame that decodes, after its number and its seconds."""
        decoder, number, last = self.decoder, self.first, -1
        timed = 0, 0  # the number and time of the last frame that has one
        waiting: deque[KeyFrame] = deque(maxlen=2 * REORDERED)

        def watched(packets: Iterator[av.Packet]) -> Iterator[av.Packet]:
            for place, packet in enumerate(packets, self.origin.packet if self.origin else 0):
                self.hidden += packet.is_discard
                if packet.is_keyframe and not packet.is_discard:
                    waiting.append(KeyFrame(0, place, packet.pos, packet.pts, packet.dts))
                yield packet

        for frame in self._decode(watched(self._packets(self.origin)), self.origin):
            if frame is None or frame.is_corrupt:  # players show it too, as far as it decodes
                self.damage.add(number)
            if frame is None:
                continue
            if frame.key_frame and (key := next((k for k in waiting if k.pts == frame.pts), None)):
                waiting.remove(key)
                if number >= (self.keys[-1].number if self.keys else self.first) + KEY_GAP:
                    self.keys.append(replace(key, number=number))
            if frame.pts is None:
                pts = timed[1] + round((number - timed[0]) / decoder.rate / decoder.time_base)
            else:
                pts = frame.pts - decoder.start_pts
                timed = number, pts
            last = max(last + 1, pts)
            self.times.append(last)
            self.durations.append(int(frame.duration or 0))
            self.checksums.append(_checksum(frame))
            yield number, last * decoder.time_base, frame
            number += 1

    def frames(self, start: int, end: int) -> Iterator[av.VideoFrame]:
        """Yield frames that the first pass has seen, by their numbers; `end` is left out."""
        if start < end and (keys := bisect_right(self.keys, start, key=lambda key: key.number)):
            key = self.keys[keys - 1]
            for number, frame in zip(range(key.number, end), self._from(key), strict=False):
                if _checksum(frame) != self.checksums[number - self.first]:
                    break
                if number == start:
                    yield frame
                    start += 1
            if start < end:
                self.keys = []  # this video's key frames cannot be trusted
        if start < end:
            yield from islice(self._from(self.origin), start - self.first, end - self.first)

    def rate(self) -> tuple[Fraction, bool]:
        """Return the frames per second of the first pass, and whether the rate is constant.

        Rounded times also blur the header's rate, so the nearest usual one is tried first.
        """
        rate, tick, steps = self.decoder.rate, self.decoder.time_base, len(self.times) - 1
        seconds = (np.array(self.times) - self.times[0]) * float(tick)

        def miss(rate: Fraction) -> float:
            return np.abs(seconds - np.arange(steps + 1) / float(rate)).max()

        if steps and miss(rate) < 1e-9:
            return rate, True
        if steps and rate >= NO_RATE:
            rate = (steps / tick / (self.times[-1] - self.times[0])).limit_denominator(1001)
        usual = Fraction(round(rate)), round(rate * Fraction("1.001")) / Fraction("1.001")
        for one in *sorted(usual, key=lambda one: abs(one - rate)), rate:
            if abs(one - rate) < rate / 100 and miss(one) < JITTER:
                return one, True
        return rate, False

    def _from(self, key: KeyFrame | None) -> Iterator[av.VideoFrame]:
        return (frame for frame in self._decode(self._packets(key), key) if frame is not None)

    def _decode(
        self, packets: Iterator[av.Packet], key: KeyFrame | None
    ) -> Iterator[av.VideoFrame | None]:
        """Yield the frames from a key frame on, and None where a packet does not decode."""
        has_begun = key is None  # frames stored after a key frame may be shown before it
        for frame in self.decoder.decode(packets):
            if isinstance(frame, av.VideoFrame):
                if has_begun := has_begun or frame.key_frame:
                    yield frame
            elif has_begun:
                yield None

    def _packets(self, key: KeyFrame | None) -> Iterator[av.Packet]:
        """Yield the packets from a key frame's on, with repaired times."""
        time = key and (key.pts if key.dts is None else key.dts)
        if key and key.position is not None and time is not None:
            with self.decoder.open() as stream:
                timeline = Timeline(stream)
                packets, found = timeline.demux(), None
                with suppress(av.error.FFmpegError):
                    stream.container.seek(time, stream=stream)
                    found = next((p for p in packets if (p.pos or 0) >= key.position), None)
                if found is not None and (found.pos, found.pts) == (key.position, key.pts):
                    yield from timeline.repair(chain([found], packets), has_sought=True)
                    return
        # Without times to seek by, or after a join, packets are skipped: read, but not decoded.
        with self.decoder.open() as stream:
            timeline = Timeline(stream)
            yield from islice(timeline.repair(timeline.demux()), key.packet if key else 0, None)

    def _key_before(self, wanted: Range) -> KeyFrame | None:
        """Find the last key frame before a range, and its number, by counting packets.

        Returns:
            None where packets may not be frames one to one, or there is no such key frame.
        """
        decoder, times, hidden, more = self.decoder, list[int](), list[int](), REORDERED
        keys, dts = list[KeyFrame](), None
        if decoder.container == "avi" and decoder.codec in ("h264", "hevc"):
            return None  # its times are those of decoding, not of showing
        opening = next(self._from(None), None)
        if opening is None or opening.interlaced_frame or decoder.codec not in COUNTABLE:
            return None
        try:
            for place, packet in enumerate(self._packets(None)):
                if not (packet.size and more):
                    break
                is_skip = decoder.codec == "mpeg4" and packet.size <= NOT_CODED
                goes_back = dts is not None and packet.dts is not None and packet.dts < dts
                if packet.pts is None or packet.is_corrupt or is_skip or goes_back:
                    return None
                if packet.is_keyframe and not packet.is_discard:
                    keys.append(KeyFrame(0, place, packet.pos, packet.pts, packet.dts))
                if packet.is_discard:
                    hidden.append(place)
                else:
                    more -= wanted.has_begun(len(times), self._seconds(packet.pts))
                    times.append(packet.pts)
                dts = packet.dts
        except av.error.FFmpegError:
            return None
        times.sort()
        # A recording may begin with frames whose key frame it lacks.
        if len(set(times)) < len(times) or times[:1] != [opening.pts]:
            return None
        for key in reversed(keys):
            number = bisect_left(times, key.pts or 0)
            if number and not wanted.has_begun(number - 1, self._seconds(times[number - 1])):
                frame = next(self._from(key), None)
                if frame is None or frame.is_corrupt or frame.pts != key.pts:
                    return None
                self.hidden = bisect_left(hidden, key.packet)
                return replace(key, number=number)
        return None

    def _seconds(self, pts: int) -> Fraction:
        return (pts - self.decoder.start_pts) * self.decoder.time_base


def _checksum(frame: av.VideoFrame) -> int:
    """Digest every fourth row of a frame's first plane, without the rows' padding."""
    plane = frame.planes[0]
    if plane.line_size < 0:  # stored bottom up
        return zlib.crc32(frame.to_ndarray(format="gray")[::4].tobytes())
    buffer: Any = plane  # PyAV's types do not say that it is one
    rows = np.frombuffer(buffer, np.uint8, plane.height * plane.line_size).reshape(plane.height, -1)
    return zlib.crc32(rows[::4, : plane.width].tobytes())
