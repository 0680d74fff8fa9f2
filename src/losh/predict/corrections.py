"""The user's corrections: a candidate's number or a box in place of the model's choice."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from losh.errors import UserError
from losh.pretrained.prompts import Prompt

if TYPE_CHECKING:
    from losh.candidates.candidate import Ranking, Target

AUTO = "auto"
"""As a value of --pick or --box: this sentence is not corrected."""
BOX = re.compile(r"(?:(\d{1,9}):)?" + ",".join([r" *(-?\d+(?:\.\d*)?) *"] * 4))
Correction = int | tuple[int, ...] | Prompt | None
"""Candidates' numbers from 1, a box or a point; None leaves the choice to the model."""


@dataclass(frozen=True)
class Choice:
    """What is tracked for a sentence, and among which candidates."""

    target: Target
    ranking: Ranking | None = None
    """None where a box or a point made the search needless."""

    @classmethod
    def of(cls, ranking: Ranking, correction: Correction = None) -> Choice:
        """Apply a correction to a sentence's candidates.

        Raises:
            UserError: there is no candidate of that number.
        """
        if isinstance(correction, Prompt):
            return cls(correction, ranking)
        numbers = (correction,) if isinstance(correction, int) else correction
        chosen = [*map(ranking.pick, numbers)] if numbers else ranking.chosen
        return cls(chosen if len(chosen) > 1 else next(iter(chosen), None), ranking)

    def describe(self, sentence: str) -> str:
        """Return one line about it."""
        if isinstance(self.target, Prompt):
            where = "in the box" if self.target.box else "at the point"
            return f'"{sentence}": the object {where} in frame {self.target.frame}'
        options = self.ranking.options if self.ranking else []
        if self.target is None:
            why = "" if options else " (no object was found)"
            return f'nothing fits "{sentence}"{why}: its masks are empty'
        chosen = self.target if isinstance(self.target, Sequence) else [self.target]
        numbers = ", ".join(str(options.index(one) + 1) for one in chosen)
        scores, s = ", ".join(f"{one.score:.2f}" for one in chosen), "s" * (len(chosen) > 1)
        return f'"{sentence}": candidate{s} {numbers} of {len(options)}, score{s} {scores}'


def parse_corrections(count: int, picks: Sequence[str], boxes: Sequence[str]) -> list[Correction]:
    """Return the corrections of `count` sentences from the values of --pick and --box.

    Raises:
        UserError: a value is malformed, their number is wrong, or a sentence has both.
    """
    corrections: list[Correction] = [None] * count
    for option, values, parse in (("--pick", picks, _numbers), ("--box", boxes, _box)):
        if values and len(values) != count:
            raise UserError(
                f"the numbers of sentences ({count}) and of {option} ({len(values)}) differ",
                f"Give it once for each sentence, in their order; `{option} {AUTO}` skips one",
            )
        for i, value in enumerate(values):
            if value == AUTO:
                continue
            if corrections[i] is not None:
                raise UserError(f"sentence {i + 1} has both --pick and --box", "Give one of them")
            corrections[i] = parse(value)
    return corrections


def _numbers(text: str) -> int | tuple[int, ...]:
    parts = text.split(",")
    if not all(re.fullmatch(r" *0*[1-9]\d{0,8} *", part) for part in parts):
        raise UserError(
            f"--pick is {text!r}",
            "Give a number from 1, as in the picture of --candidates, or several such as 1,3",
        )
    numbers = tuple(dict.fromkeys(map(int, parts)))
    return numbers if len(numbers) > 1 else numbers[0]


def _box(text: str) -> Prompt:
    match = BOX.fullmatch(text)
    if match is None:
        raise UserError(
            f"--box is {text!r}",
            "Give FRAME:LEFT,TOP,RIGHT,BOTTOM in pixels, such as 0:120,40,260,310",
        )
    left, top, right, bottom = map(float, match.groups()[1:])
    if 0 < right <= 1 and 0 < bottom <= 1:
        raise UserError(f"--box {text} is within one pixel", "Give pixels, not parts of the frame")
    return Prompt(int(match[1] or 0), box=(left, top, right, bottom))
