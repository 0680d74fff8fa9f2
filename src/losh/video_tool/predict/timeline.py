"""Repair the times of a stream's packets, as the program ffmpeg does and its libraries do not.

A transport stream's clock begins anew where recordings were joined, and no checksum guards a time.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from fractions import Fraction
from itertools import islice
from typing import Any, NamedTuple

import av

from losh.core.media.containers import demux

GAP = Fraction(1, 20)
"""Seconds from which a step in a stream's times is a jump, and not their rounding (our choice)."""
LEAP = 10
"""Seconds from which a jump ahead is another recording, and no pause (as in ffmpeg)."""
AHEAD = 64
"""Packets that are asked about a jump: one wrong time spreads to all that are stored with it."""
DELAY = 18
"""Packets at most from the decoding of a picture to its showing (H.264, HEVC)."""
_MPEG = ("mpegts", "mpeg", "hls")
"""Formats whose clock begins at any time, so that a join can be a jump ahead."""


class Join(NamedTuple):
    """Where a video goes on with another clock."""

    position: int
    """The byte in the file."""
    time: Fraction
    """Seconds of the new clock."""
    offset: Fraction
    """Seconds that are added to it."""


def may_jump(stream: Any) -> bool:
    """Return whether a stream's container allows its clock to jump, as MPEG's streams do."""
    return bool(stream.container.format.flags & av.format.Flags.ts_discont.value)


class Timeline:
    """Gives one stream's packets times that go on across joins and wrong times.

    Args:
        video_joins: for sound, returns the `joins` of its video, so that both move alike.
    """

    def __init__(self, stream: Any, video_joins: Callable[[], list[Join]] = list) -> None:
        self.stream, self.video_joins = stream, video_joins
        self.joins: list[Join] = []
        self.tick = Fraction(stream.time_base or 1)
        self.gap, self.leap = int(GAP / self.tick), int(LEAP / self.tick)
        self.offset = self.end = self.position = 0
        self._begin = 0
        """When the first picture of the present recording is shown, by its own clock."""
        self._held: deque[av.Packet] = deque(maxlen=DELAY)
        """The last packets, which `repair` has not yielded yet."""
        self.heard: set[int] = set()
        """The seconds of a video's present clock that have sound."""

    def demux(self) -> Iterator[av.Packet]:
        """Yield the stream's packets with the file's own times."""
        stream = self.stream
        listens = stream.type == "video" and may_jump(stream)
        sound = stream.container.streams.audio[:1] if listens else ()
        for packet in demux(stream, *sound):
            if packet.stream_index == stream.index:
                yield packet
            elif packet.pts is not None:
                self.heard.add(int(packet.pts * packet.time_base))

    def repair(self, packets: Iterator[av.Packet], has_sought: bool = False) -> Iterator[av.Packet]:
        """Yield the packets of `demux` with their times changed; the file must stay open."""
        if self.stream.type == "video" and not may_jump(self.stream):
            yield from packets  # other containers may only guess a time of decoding
            return
        for packet, _ in _with_later(self._repaired(packets, has_sought), DELAY):
            yield packet

    def _repaired(self, packets: Iterator[av.Packet], has_sought: bool) -> Iterator[av.Packet]:
        """Yield the packets with new times; a pause that is closed still moves the `_held` ones."""
        is_video, is_free = self.stream.type == "video", may_jump(self.stream)
        start = None if has_sought else self.stream.container.start_time
        due = None if start is None else round(Fraction(start, av.time_base) / self.tick)
        last = None
        for packet, later in _with_later(packets, AHEAD):
            if packet.dts is not None and packet.pts is not None:
                self.position = packet.pos or self.position
                due = packet.dts if due is None else due
                time, self._begin = packet.dts, packet.pts if last is None else self._begin
                if self._jump(time, last, due):
                    if (meant := self._meant(packet, due, later)) is not None:
                        time = meant
                    elif is_free and last is not None:
                        time = self._join(packet, due, len(later) < AHEAD)
                delay = packet.pts - packet.dts
                if is_video and not self._may_wait(time, delay, later):
                    packet.pts = None
                else:
                    packet.pts = time + delay + self.offset
                    self.end = max(self.end, packet.pts + (packet.duration or 0))
                packet.dts = time + self.offset
                last, due = time, time + (packet.duration or 0)
            elif due is not None:  # a program stream times only some packets
                packet.pts, packet.dts = (
                    None if time is None else time + self.offset
                    for time in (packet.pts, packet.dts)
                )
                due, self.end = due + (packet.duration or 0), self.end + (packet.duration or 0)
            self._held.append(packet)
            yield packet

    def _jump(self, time: int, last: int | None, due: int) -> int:
        """Return by how much a time misses the one that is due; 0 if that is no jump."""
        goes_back = last is not None and time < min(last, due - self.gap)
        return time - due if goes_back or time > due + self.gap else 0

    def _meant(self, packet: av.Packet, due: int, later: Iterable[av.Packet]) -> int | None:
        """Return a packet's right time if the next jump undoes its own; else None."""
        assert packet.dts is not None
        jump, last, end = packet.dts - due, packet.dts, packet.dts + (packet.duration or 0)
        for one in later:
            if one.dts is None:
                end += one.duration or 0
                continue
            if back := self._jump(one.dts, last, end):
                undoes = abs(jump + back) < min(abs(jump) / 4, float(1 / self.tick))
                return packet.dts + back if undoes else None
            last, end = one.dts, one.dts + (one.duration or 0)
        return None

    def _join(self, packet: av.Packet, due: int, is_near_end: bool) -> int:
        """Follow a jump that lasts, unless it is a pause; return the packet's time."""
        assert packet.dts is not None and packet.pts is not None
        jump, seconds = packet.dts - due, packet.dts * self.tick
        if self.stream.type == "video":
            has_begun = packet.dts > self._begin  # decoding may be a whole pause ahead of showing
            if jump < 0 or (jump > self.leap and has_begun and not self._is_still(due, jump)):
                self.heard.clear()
                self._close(packet, jump)
                self.joins.append(Join(self.position, seconds, self.offset * self.tick))
            return packet.dts
        if 0 < jump < self.leap / 2:  # the video's jump is about as long
            return packet.dts
        fitting = [join for join in self.video_joins() if abs(join.time - seconds) < LEAP / 2]
        join = min(fitting, key=lambda join: abs(join.position - self.position), default=None)
        if join and (offset := round(join.offset / self.tick)) != self.offset:
            self.offset = offset
        elif jump < 0:
            self.offset -= jump
        elif jump > self.leap and is_near_end:  # too few packets are left to confirm it
            return due
        return packet.dts

    def _is_still(self, time: int, length: int) -> bool:
        """Return whether a long time without pictures belongs to the video."""
        is_heard = int((time + length / 2) * self.tick) in self.heard
        return is_heard or self.stream.container.format.name not in _MPEG

    def _close(self, packet: av.Packet, jump: int) -> None:
        """Let the pictures after a jump, which ends at this packet, follow those before it."""
        assert packet.dts is not None and packet.pts is not None
        # With B-frames, the first pictures after a pause are decoded before it.
        early = [p for p in self._held if p.pts is not None and p.pts >= packet.dts + self.offset]
        if jump > 0 and (early or not packet.is_keyframe):  # the same recording goes on
            for one in early:
                one.pts = (one.pts or 0) - jump
            self.offset, self.end = self.offset - jump, self.end - (jump if early else 0)
        else:
            self.offset = self.end - packet.pts + (0 if packet.duration else 1)
            self._begin = packet.pts

    def _may_wait(self, time: int, delay: int, later: deque[av.Packet]) -> bool:
        """Return whether a picture that is decoded at `time` can be shown `delay` later."""
        times = [one.dts for one in islice(later, DELAY) if one.dts is not None]
        if len(times) == DELAY and times[-1] >= time:
            return 0 <= delay <= times[-1] - time + self.gap
        last = max([time, *times])  # the recording may end with a still
        rest = time + delay - last
        return delay >= 0 and (rest <= self.leap or self._is_still(last, rest))


def _with_later(
    packets: Iterator[av.Packet], most: int
) -> Iterator[tuple[av.Packet, deque[av.Packet]]]:
    """Yield each packet with up to `most` later ones; an error in reading comes in its turn."""
    later: deque[av.Packet] = deque()
    failure = None
    try:
        for packet in packets:
            later.append(packet)
            if len(later) > most:
                yield later.popleft(), later
    except av.error.FFmpegError as error:
        failure = error
    while later:
        yield later.popleft(), later
    if failure:
        raise failure
