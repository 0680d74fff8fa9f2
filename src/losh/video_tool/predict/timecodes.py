"""Timecodes, by which editors name frames: 10:00:00:05, or 10:00:00;05 with dropped numbers."""

import math
import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import BinaryIO, NamedTuple

PATTERN = re.compile(r"([0-9]{1,2})[:;]([0-9]{2})[:;]([0-9]{2})([:;])([0-9]{1,5})")
DAY = 24 * 60
"""Minutes after which a timecode begins again."""
TRACK_RATES = range(1, 256)
"""The frames in a second that the timecode track of a .mov or .mp4 can count."""
TRACK = (b"moov", b"trak", b"mdia", b"minf", b"stbl", b"stsd", b"tmcd")
"""The atoms around that track's description (QuickTime File Format)."""


class Timecode(NamedTuple):
    """A frame's label (SMPTE ST 12-1). Its seconds have a whole number of frames."""

    hours: int = 0
    minutes: int = 0
    seconds: int = 0
    frames: int = 0
    drops: bool = False
    """Nine of ten minutes skip their first numbers, to keep to the clock at 29.97 or 59.94 fps."""

    @classmethod
    def parse(cls, text: str) -> "Timecode | None":
        """Return None for any other text."""
        if match := PATTERN.fullmatch(text):
            return cls(int(match[1]), int(match[2]), int(match[3]), int(match[5]), match[4] == ";")
        return None

    def __str__(self) -> str:
        last = ";" if self.drops else ":"
        return f"{self.hours:02}:{self.minutes:02}:{self.seconds:02}{last}{self.frames:02}"

    def number(self, rate: Fraction) -> int:
        """Return the frames since midnight, at so many a second."""
        whole, dropped = self._counting(rate)
        minutes = 60 * self.hours + self.minutes
        skipped = dropped * (minutes - minutes // 10)
        return (60 * minutes + self.seconds) * whole + self.frames - skipped

    def later(self, frames: int, rate: Fraction) -> "Timecode":
        """Return the timecode so many frames later."""
        whole, dropped = self._counting(rate)
        tens, rest = divmod(self.number(rate) + frames, 600 * whole - 9 * dropped)
        rest += dropped * (max(0, rest - dropped) // (60 * whole - dropped))
        minutes, rest = divmod(rest, 60 * whole)
        hours, minutes = divmod((10 * tens + minutes) % DAY, 60)
        return Timecode(hours, minutes, *divmod(rest, whole), self.drops)

    def since(self, first: "Timecode", rate: Fraction) -> int:
        """Return the frames from an earlier timecode to this one, also over midnight."""
        day = Timecode(24, drops=self.drops).number(rate)
        return (self.number(rate) - first.number(rate)) % day

    def _counting(self, rate: Fraction) -> tuple[int, int]:
        """Return the numbers in a second, and those that a minute skips."""
        whole = max(1, whole_rate(rate))
        return whole, whole // 15 if self.drops and whole % 30 == 0 else 0


@dataclass(frozen=True)
class Clock:
    """A clip's timecodes. They run with time, so they also count the frames that it lacks."""

    rate: Fraction
    """Timecodes a second."""
    first: Timecode | None = None
    begin: Fraction = Fraction(0)
    """Seconds of the clip at which its first frame is shown."""
    frame_rate: Fraction = Fraction(0)
    """That of the video, which may be higher."""

    @property
    def _slack(self) -> Fraction:
        """Half a frame, by which times may be rounded or uneven."""
        return 1 / max(self.rate, self.frame_rate) / 2

    def seconds(self, number: int) -> Fraction:
        """Return the time from which frames have the timecode `number` after the first."""
        return max(Fraction(0), self.begin + number / self.rate - self._slack)

    def at(self, seconds: Fraction, rate: Fraction) -> Timecode:
        """Return the timecode of the frame at a time, with its frames counted at `rate`."""
        number, rest = divmod(max(Fraction(0), seconds - self.begin + self._slack) * self.rate, 1)
        code, whole = (self.first or Timecode()).later(int(number), self.rate), whole_rate(rate)
        frames = math.floor((code.frames + rest) * whole / max(1, whole_rate(self.rate)))
        return code._replace(frames=frames, drops=code.drops and whole % 30 == 0)


def whole_rate(rate: Fraction) -> int:
    """Return the frames in a second of timecode; FFmpeg rounds a half up."""
    return math.floor(rate + Fraction(1, 2))


def track_rate(path: Path) -> Fraction | None:
    """Return the rate of a .mov's or .mp4's timecode track, which PyAV does not tell; or None."""
    with path.open("rb") as file:
        for _ in _atoms(file, path.stat().st_size, TRACK):
            scale, duration = struct.unpack(">16x2I", file.read(24).ljust(24, b"\0"))
            if scale and duration:
                return Fraction(scale, duration)
    return None


def _atoms(file: BinaryIO, end: int, names: tuple[bytes, ...]) -> Iterator[None]:
    """Move to the contents of each atom at a path of names, before the byte `end`."""
    while (start := file.tell()) + 8 <= end:
        size, name = struct.unpack(">I4s", file.read(8))
        size = int.from_bytes(file.read(8), "big") if size == 1 else size or end - start
        if not 8 <= size <= end - start:
            return
        if name == names[0]:
            file.seek(8 * (name == b"stsd"), 1)  # its version and its number of entries
            yield from _atoms(file, start + size, names[1:]) if names[1:] else [None]
        file.seek(start + size)
