"""What the tracker is told of an object, and the ranked options that a user picks from."""

from dataclasses import dataclass

from losh.errors import UserError
from losh.media.videos import Video
from losh.zero_shot.candidates import Rle

Box = tuple[float, float, float, float]
"""Left, top, right and bottom in pixels."""


@dataclass(frozen=True)
class Prompt:
    """An object in one frame, given by a box, a point or a mask."""

    frame: int
    """Counted from 0."""
    box: Box | None = None
    point: tuple[float, float] | None = None
    """x and y in pixels."""
    mask: Rle | None = None

    def check(self, video: Video) -> None:
        """Raise a UserError unless the prompt lies in the video."""
        height, width = video.size
        if sum(given is not None for given in (self.box, self.point, self.mask)) != 1:
            raise UserError("a prompt is a box, a point or a mask", "Give exactly one of them")
        if not 0 <= self.frame < video.count:
            raise UserError(
                f"the video has no frame {self.frame}", f"Give one from 0 to {video.count - 1}"
            )
        if self.box is not None:
            left, top, right, bottom = self.box
            if not (0 <= left < right <= width and 0 <= top < bottom <= height):
                raise UserError(
                    f"the box {self.box} is empty or outside the frame of {width} x {height}",
                    "Give left, top, right and bottom in pixels",
                )
        if self.point and not (0 <= self.point[0] < width and 0 <= self.point[1] < height):
            raise UserError(
                f"the point {self.point} is outside the frame of {width} x {height}",
                "Give x and y in pixels",
            )


@dataclass(frozen=True)
class Option:
    """An object that a sentence may mean."""

    score: float
    """Its share of the evidence, 0 to 1; not calibrated."""
    prompts: tuple[Prompt, ...]
    """Its masks in key frames, the clearest first."""

    @property
    def frame(self) -> int:
        """The frame in which it is clearest."""
        return self.prompts[0].frame

    @property
    def mask(self) -> Rle:
        """Its mask in that frame."""
        assert self.prompts[0].mask is not None
        return self.prompts[0].mask


@dataclass(frozen=True)
class Ranking:
    """The objects that a sentence may mean."""

    sentence: str
    options: list[Option]
    """The best first."""
    fits: bool
    """Whether the sentence describes anything in the video."""

    @property
    def best(self) -> Option | None:
        """The first option, or None if nothing fits."""
        return self.options[0] if self.fits else None

    def pick(self, number: int) -> Option:
        """Return an option by its number, counted from 1.

        Raises:
            UserError: there is no such option.
        """
        if not 1 <= number <= len(self.options):
            advice = f"Pick from 1 to {len(self.options)}" if self.options else "Give a box"
            raise UserError(f'"{self.sentence}" has no candidate {number}', advice)
        return self.options[number - 1]
