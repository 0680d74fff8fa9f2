"""The user's corrections: candidates' numbers, boxes and points in place of the model's choice."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Self

from losh.errors import UserError
from losh.video_tool.candidates.candidate import Candidate, Ranking, Target
from losh.video_tool.predict.clips import Clip
from losh.video_tool.pretrained.prompts import Prompt

AUTO = "auto"
"""As a value of an option: this sentence is not corrected."""
FRAME, NUMBER = r"(?:(\d{1,9}):)?", r" *(-?\d+(?:\.\d*)?) *"
BOX = re.compile(FRAME + ",".join([NUMBER] * 4))
POINT = re.compile(FRAME + ",".join([NUMBER] * 2))
SENTENCE = re.compile(r"(\d{1,9})=(.*)", re.DOTALL)
"""A value for one of several sentences."""
CLOSE = 0.5
"""The share of the best candidate's score above which the second is named (our choice)."""
Part = int | Prompt
"""A candidate's number from 1, a box or a point."""
Correction = tuple[Part, ...]
"""All parts describe one mask; none leave the choice to the model."""
_LISTED = 8
"""Candidates that a line names one by one."""


def needs_search(parts: Correction) -> bool:
    """Whether a correction builds on candidates: it picks some, or shows no object itself."""
    prompts = [part for part in parts if isinstance(part, Prompt)]
    return len(prompts) < len(parts) or all(prompt.exclude for prompt in prompts)


def in_part(prompt: Prompt, clip: Clip) -> Prompt:
    """Count a prompt's frame from the first of a clip's part, not of the whole clip.

    Raises:
        UserError: it lies outside the part or the frame.
    """
    if not 0 <= prompt.frame - clip.first < clip.count:
        raise UserError(
            f"frame {prompt.frame} is not among the frames to mask",
            f"Give one from {clip.first} to {clip.first + clip.count - 1}",
        )
    moved = replace(prompt, frame=prompt.frame - clip.first)
    moved.check(clip)
    return moved


@dataclass(frozen=True)
class Choice:
    """What is tracked for a sentence, and among which candidates."""

    ranking: Ranking | None
    """None where boxes or points made the search needless."""
    chosen: Sequence[Candidate] = ()
    prompts: Sequence[Prompt] = ()
    """They count frames as the user does, from the whole clip's first."""
    is_corrected: bool = False

    @classmethod
    def of(cls, ranking: Ranking | None, parts: Correction = ()) -> Self:
        """Apply a correction. Points that only exclude correct the model's own choice.

        Args:
            ranking: may be None unless the correction `needs_search`.

        Raises:
            UserError: there is no candidate of that number.
        """
        chosen: list[Candidate] = []
        if needs_search(parts):
            assert ranking is not None
            chosen = [ranking.pick(n) for n in parts if isinstance(n, int)] or ranking.chosen
            if not chosen:
                return cls(ranking)
        return cls(ranking, chosen, [one for one in parts if isinstance(one, Prompt)], bool(parts))

    @property
    def is_close(self) -> bool:
        """Whether the model chose one candidate by itself, and the next has a similar score."""
        options = self.ranking.options if self.ranking else []
        is_alone = not self.is_corrected and len(self.chosen) == 1 < len(options)
        return is_alone and options[1].score > CLOSE * options[0].score

    def target_in(self, clip: Clip) -> Target:
        """Return the target for `Model.track` on a clip, which may be a part of a longer one."""
        return [*self.chosen, *(in_part(prompt, clip) for prompt in self.prompts)]

    def describe(self, sentence: str, how: str = "--pick 1 takes it") -> str:
        """Return one line about it; `how` says how to take the nearest if nothing fits."""
        options = self.ranking.options if self.ranking else []
        chosen, prompts = self.chosen, _counted(self.prompts)
        if not (chosen or prompts):
            return Ranking(sentence, options, fits=False).nothing_fits(how)
        if not chosen:
            return f'"{sentence}": the object of {prompts}'
        numbers = ", ".join(str(options.index(one) + 1) for one in chosen[:_LISTED])
        scores, s = ", ".join(f"{one.score:.2f}" for one in chosen), "s" * (len(chosen) > 1)
        line = f'"{sentence}": candidate{s} {numbers} of {len(options)}, score{s} {scores}'
        if len(chosen) > _LISTED:
            low, high = (pick(one.score for one in chosen) for pick in (min, max))
            line = f'"{sentence}": {len(chosen)} of {len(options)} candidates, scores {low:.2f}'
            line += f" to {high:.2f}"
        if self.is_close:
            return f"{line}; candidate 2 is close ({options[1].score:.2f})"
        return f"{line}, corrected by {prompts}" if prompts else line


def _counted(prompts: Sequence[Prompt]) -> str:
    """Return such as "1 box and 2 points in frames 0, 12"; nothing of no prompt."""
    boxes, frames = sum(bool(one.box) for one in prompts), sorted({one.frame for one in prompts})
    counts = {"box": (boxes, "es"), "point": (len(prompts) - boxes, "s")}
    what = " and ".join(f"{n} {name}{end * (n > 1)}" for name, (n, end) in counts.items() if n)
    return what and f"{what} in frame{'s' * (len(frames) > 1)} {', '.join(map(str, frames))}"


def parse_corrections(
    count: int,
    picks: Sequence[str],
    boxes: Sequence[str],
    points: Sequence[str] = (),
    excluded: Sequence[str] = (),
    order: Sequence[str] = (),
) -> list[Correction | None]:
    """Return the corrections of `count` sentences from --pick, --box, --point and --exclude.

    With one sentence all values are its own. With several, "2=VALUE" is the second one's, and
    values without a number go to the sentences in their order.

    Args:
        order: the options as they were typed. Of two points that disagree, the later one wins.

    Raises:
        UserError: a value is malformed, or belongs to no sentence.
    """
    options: dict[str, tuple[Sequence[str], Callable[[str], list[Part]]]] = {
        "--pick": (picks, _numbers),
        "--box": (boxes, _box),
        "--point": (points, lambda text: _point("--point", text)),
        "--exclude": (excluded, lambda text: _point("--exclude", text)),
    }
    found: list[list[Part]] = [[] for _ in range(count)]
    left = {name: _by_sentence(name, values, count) for name, (values, _) in options.items()}
    turns = [option for option in order if option in ("--point", "--exclude")]
    turns = turns or ["--point"] * len(points) + ["--exclude"] * len(excluded)
    for option in ["--pick"] * len(picks) + ["--box"] * len(boxes) + turns:
        place, value = left[option].pop(0)
        found[place] += [] if value == AUTO else options[option][1](value)
    return [without_repeats(parts) or None for parts in found]


def without_repeats(parts: Sequence[Part]) -> Correction:
    """Keep each number once. A repeated box or point stays, unless nothing came between."""
    return tuple(
        part
        for i, part in enumerate(parts)
        if part not in (parts[:i] if isinstance(part, int) else parts[:i][-1:])
    )


def _by_sentence(option: str, values: Sequence[str], count: int) -> list[tuple[int, str]]:
    """Return each value with the place of its sentence, from 0."""
    if values and not count:
        raise UserError(f"{option} is for one clip and its sentences", "Name one video")
    named = [(int(match[1]) - 1, match[2]) for match in map(SENTENCE.fullmatch, values) if match]
    plain = [value for value in values if not SENTENCE.fullmatch(value)]
    for place, value in named:
        if not 0 <= place < count:
            what = f"{option} {place + 1}={value} names no sentence"
            raise UserError(what, f"Begin it with a number from 1 to {count}")
    if count > 1 and len(plain) not in (0, count):
        raise UserError(
            f"the numbers of sentences ({count}) and of {option} ({len(plain)}) differ",
            f"Name the sentence, as in `{option} 2={plain[0]}`, or give it once for each sentence",
        )
    numbered, unnumbered = iter(named), ((i % count, value) for i, value in enumerate(plain))
    return [next(numbered if SENTENCE.fullmatch(value) else unnumbered) for value in values]


def _numbers(text: str) -> list[Part]:
    parts = text.split(",")
    if not all(re.fullmatch(r" *0*[1-9]\d{0,8} *", part) for part in parts):
        raise UserError(
            f"--pick is {text!r}",
            "Give a number from 1, as in the picture of --candidates, or several such as 1,3",
        )
    return [*map(int, parts)]


def _box(text: str) -> list[Part]:
    match = BOX.fullmatch(text)
    if match is None:
        raise UserError(
            f"--box is {text!r}",
            "Give FRAME:LEFT,TOP,RIGHT,BOTTOM in pixels, such as 0:120,40,260,310",
        )
    left, top, right, bottom = map(float, match.groups()[1:])
    if 0 < right <= 1 and 0 < bottom <= 1:
        raise UserError(f"--box {text} is within one pixel", "Give pixels, not parts of the frame")
    return [Prompt(int(match[1] or 0), box=(left, top, right, bottom))]


def _point(option: str, text: str) -> list[Part]:
    match = POINT.fullmatch(text)
    if match is None:
        raise UserError(f"{option} is {text!r}", "Give FRAME:X,Y in pixels, such as 12:180,95")
    x, y = float(match[2]), float(match[3])
    if 0 < x < 1 and 0 < y < 1:
        raise UserError(
            f"{option} {text} is in the first pixel", "Give pixels, not parts of a side"
        )
    return [Prompt(int(match[1] or 0), point=(x, y), exclude=option == "--exclude")]
