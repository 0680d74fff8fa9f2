"""Timecodes, by which editors name frames: 10:00:00:05, or 10:00:00;05 with dropped numbers."""

import re
from fractions import Fraction
from typing import NamedTuple

PATTERN = re.compile(r"([0-9]{1,2})[:;]([0-9]{2})[:;]([0-9]{2})([:;])([0-9]{2,3})")
DAY = 24 * 60
"""Minutes after which a timecode begins again."""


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
        whole = max(1, round(rate))
        return whole, whole // 15 if self.drops and whole % 30 == 0 else 0
