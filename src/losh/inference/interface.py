"""The interface of a tracker: a video and sentences in, one object per sentence and frame out."""

from collections.abc import Generator, Sequence
from typing import Protocol, runtime_checkable

import numpy as np

from losh.core.media.masks import Rle
from losh.core.media.videos import F, Size, Video


class TrackedObject(Protocol):
    """A sentence's object in one frame."""

    @property
    def score(self) -> float:
        """The model's score in this frame, 0 to 1; not calibrated."""

    def mask(self, size: Size) -> np.ndarray:
        """Return the mask at the size of the frame or of its annotation: bool [H, W]."""

    def probability(self, size: Size) -> np.ndarray:
        """Return the pixels' probabilities, by which objects are compared: float32 [H, W]."""

    def stream_masks(self, size: Size) -> np.ndarray:
        """Return the mask that each stream gives alone: bool [S, H, W]."""


@runtime_checkable
class CandidateObject(Protocol):
    """What a `TrackedObject` also has if it is the union of some candidates."""

    @property
    def is_start(self) -> bool:
        """Whether the track of the first chosen candidate starts in this frame."""

    def objects(self, size: Size) -> list[Rle]:
        """Return the mask of each of them that this frame shows."""

    def first_outlines(self, size: Size) -> list[Rle] | None:
        """Return the masks of all candidates whose tracks start in this frame; None: unknown."""


def refusal_of(found: TrackedObject) -> str:
    """Return the line with which the model refused the object's sentence in this video, or "".

    Such an object has it as its field `refusal` in every frame, and its masks are empty.
    """
    return getattr(found, "refusal", "")


class Tracker(Protocol):
    """Finds one object per sentence in a video and yields its masks frame by frame.

    The video tool's trackers have further members. Callers test for these by name, and so need not
    import the tool: `is_cut`, `download_size` and `weights` (`CandidateModel`).
    """

    def start(
        self, video: Video[F], sentences: Sequence[tuple[str, str]]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]:
        """Yield each frame with its objects; the video may be read once before the first.

        Args:
            sentences: (long, short) expressions.

        Yields:
            The source's own frame, and one object per sentence.
        """
