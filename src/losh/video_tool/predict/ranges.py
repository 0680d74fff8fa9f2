"""A range of a clip, by frame numbers, times or timecodes: `--start` and `--end`."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from fractions import Fraction

from losh.errors import UserError
from losh.video_tool.predict.timecodes import Clock, Timecode

Bound = int | str | None
"""A frame's number from 0, or text: "12" is a frame; "1.5s", "1.5" and "1:02.5" are times;
"10:00:00:05" is a timecode.
"""
TIME = re.compile(r"(?:[0-9]{1,9}:){0,2}(?:[0-9]{1,9}(?:\.[0-9]{0,9})?|\.[0-9]{1,9})s?")
"""A frame's number and its seconds, and whatever else belongs to it."""


@dataclass(frozen=True)
class Range:
    """From `start` up to, but without, `end`. An int is a frame's number, a Fraction seconds."""

    start: int | Fraction | Timecode = 0
    end: int | Fraction | Timecode | None = None

    @classmethod
    def parse(cls, start: Bound, end: Bound) -> "Range":
        """Read what a user typed; None is the clip's own start or end.

        Raises:
            UserError: one is neither a frame's number nor a time.
        """
        first = 0 if start is None else _parse("--start", start)
        return cls(first, None if end is None else _parse("--end", end))

    def timed(self, clock: Clock) -> "Range":
        """Return it with seconds for timecodes.

        A timecode is read on the clip's own clock, or from the clip's beginning if that is nearer.

        Raises:
            UserError: no frame has such a timecode at this rate.
        """
        rate, first = clock.rate, clock.first

        def seconds(option: str, code: Timecode) -> Fraction:
            code = code._replace(drops=first.drops) if first else code
            if code.later(0, rate) != code:
                what = f"{option} is {code}, which no frame has at {float(rate):.5g} a second"
                raise UserError(what, "Give hours, minutes, seconds and frames")
            return clock.seconds(min(code.number(rate), code.since(first or Timecode(), rate)))

        return Range(
            seconds("--start", self.start) if isinstance(self.start, Timecode) else self.start,
            seconds("--end", self.end) if isinstance(self.end, Timecode) else self.end,
        )

    def has_begun(self, number: int, seconds: Fraction) -> bool:
        """Whether a frame is the range's first or a later one."""
        return _has_reached(self.start, number, seconds)

    def select[Moment: tuple](self, name: str, frames: Iterable[Moment]) -> Iterator[Moment]:
        """Yield those of a clip's frames that are in the range. It reads one frame beyond.

        Raises:
            UserError: the clip has frames, but none in the range.
        """
        number, is_empty = None, True
        for frame in frames:
            number, seconds = frame[:2]
            if not self.has_begun(number, seconds):
                continue
            if self.end is not None and _has_reached(self.end, number, seconds):
                if is_empty:
                    raise UserError(
                        f"{name} has no frame from {_text(self.start)} to before {_text(self.end)}",
                        "Give a later --end: the frame at the end is left out",
                    )
                return
            is_empty = False
            yield frame
        if is_empty and number is not None:
            raise UserError(
                f"--start is {_text(self.start)}, but {name} ends with frame {number} at "
                f"{_text(seconds)}",
                "Give an earlier start; frames count from 0",
            )


def _has_reached(bound: int | Fraction | Timecode, number: int, seconds: Fraction) -> bool:
    assert not isinstance(bound, Timecode), "see Range.timed"
    return (seconds if isinstance(bound, Fraction) else number) >= bound


def _text(bound: int | Fraction | Timecode) -> str:
    return f"{float(bound):g} s" if isinstance(bound, Fraction) else f"frame {bound}"


def _parse(option: str, bound: int | str) -> int | Fraction | Timecode:
    text = str(bound).strip()
    if code := Timecode.parse(text):
        return code
    if not TIME.fullmatch(text):
        raise UserError(
            f"{option} is {text[:40]!r}",
            "Give a frame's number such as 12, a time such as 1.5s or 1:02.5, or a timecode",
        )
    if text.isdigit():
        return int(text)
    parts = reversed(text.removesuffix("s").split(":"))
    return sum((Fraction(part) * 60**place for place, part in enumerate(parts)), Fraction(0))
