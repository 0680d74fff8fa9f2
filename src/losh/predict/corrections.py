"""The user's corrections: a candidate's number or a box in place of the model's choice."""

import re
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from losh.errors import UserError
from losh.inference.interface import TrackedObject
from losh.media.videos import F, Video
from losh.zero_shot.prompts import Option, Prompt, Ranking

AUTO = "auto"
"""As a value of --pick or --box: this sentence is not corrected."""
BOX = re.compile(r"(?:(\d{1,9}):)?" + ",".join([r" *(-?\d+(?:\.\d*)?) *"] * 4))
Correction = int | Prompt | None
"""A candidate's number from 1, a box or a point; None leaves the choice to the model."""
Target = Option | Prompt | None
"""What is tracked for a sentence; None gives empty masks."""


@runtime_checkable
class Correctable(Protocol):
    """A tracker that chooses and tracks in two steps, so that a user can step in between."""

    def propose(self, video: Video, sentences: Sequence[tuple[str, str]]) -> list[Ranking]:
        """Rank the objects that each sentence may mean."""

    def follow(
        self, video: Video[F], targets: Sequence[Target]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]:
        """Yield each frame with one object per target."""


@dataclass(frozen=True)
class Choice:
    """What is tracked for a sentence, and among which candidates."""

    target: Target
    ranking: Ranking | None = None
    """None where a box or a point made the search needless."""

    @classmethod
    def of(cls, ranking: Ranking, correction: Correction = None) -> "Choice":
        """Apply a correction to a sentence's candidates.

        Raises:
            UserError: there is no candidate of that number.
        """
        if isinstance(correction, int):
            return cls(ranking.pick(correction), ranking)
        return cls(correction or ranking.best, ranking)

    def describe(self, sentence: str) -> str:
        """Return one line about it."""
        if isinstance(self.target, Prompt):
            where = "in the box" if self.target.box else "at the point"
            return f'"{sentence}": the object {where} in frame {self.target.frame}'
        options = self.ranking.options if self.ranking else []
        if self.target is None:
            why = "" if options else " (no object was found)"
            return f'nothing fits "{sentence}"{why}: its masks are empty'
        number, score = options.index(self.target) + 1, self.target.score
        return f'"{sentence}": candidate {number} of {len(options)}, score {score:.2f}'


def parse_corrections(count: int, picks: Sequence[str], boxes: Sequence[str]) -> list[Correction]:
    """Return the corrections of `count` sentences from the values of --pick and --box.

    Raises:
        UserError: a value is malformed, their number is wrong, or a sentence has both.
    """
    corrections: list[Correction] = [None] * count
    for option, values, parse in (("--pick", picks, _number), ("--box", boxes, _box)):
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


def _number(text: str) -> int:
    if not re.fullmatch(r"0*[1-9]\d{0,8}", text):
        raise UserError(
            f"--pick is {text!r}", "Give a number from 1, as in the picture of --candidates"
        )
    return int(text)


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
