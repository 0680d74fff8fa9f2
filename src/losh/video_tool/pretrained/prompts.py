"""What SAM 2 is told of an object."""

from dataclasses import dataclass, field

from losh.core.media.masks import Box, Rle
from losh.core.media.videos import Video
from losh.errors import UserError


@dataclass(frozen=True)
class Prompt:
    """An object in one frame, given by a box, a point or a mask."""

    frame: int
    """Counted from 0."""
    box: Box | None = None
    point: tuple[float, float] | None = None
    """x and y in pixels."""
    mask: Rle | None = None
    exclude: bool = False
    """The point is not on the object."""
    by_user: bool = field(default=False, compare=False, repr=False, kw_only=True)
    """Set by the tracker: it is a user's correction, or comes from one."""

    def check(self, video: Video) -> None:
        """Raise a UserError unless the prompt lies in the video."""
        height, width = video.size
        if sum(given is not None for given in (self.box, self.point, self.mask)) != 1:
            raise UserError("a prompt is a box, a point or a mask", "Give exactly one of them")
        if self.exclude and self.point is None:
            raise UserError("only a point can exclude", "Give a point on what is not the object")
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


class Outline(Prompt):
    """A mask that is tracked as it is. SAM 2 first redraws that of any other prompt."""


@dataclass(frozen=True)
class DetectionPrompt(Prompt):
    """The rough mask of a detected object."""

    detected: Box | None = None
    """The class detector's box, from which it is outlined at full detail."""
    neighbours: tuple[Rle, ...] = ()
    """The other objects that touch it in this frame, those with the most contact first."""
    distractors: tuple[tuple[int, Rle], ...] = ()
    """The detections of others of its class: how many frames after this one, and the mask."""
