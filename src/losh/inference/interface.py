"""The interface of a tracker: a video and sentences in, one object per sentence and frame out."""

from collections.abc import Callable, Generator, Sequence
from typing import NamedTuple, Protocol, runtime_checkable

import numpy as np

from losh.core.media.masks import Rle
from losh.core.media.packed_masks import PackedMasks
from losh.core.media.videos import Picture, Size, Video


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


class ChunkPlace(NamedTuple):
    """The `place` of a `TrackedObject` whose masks a GPU makes for all its chunk at once."""

    masks: Callable[[Size, tuple[int, ...]], PackedMasks]
    """Gives those of all frames and sentences at a size. With the numbers of some sentences, it
    gives each one's pixels in their `label_map` instead."""
    frame: int
    sentence: int
    sentences: int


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


@runtime_checkable
class RefusedObject(Protocol):
    """What a `TrackedObject` also has in every frame if its sentence was refused; it is empty."""

    @property
    def refusal(self) -> str:
        """One line that says why."""


def refusal_of(found: TrackedObject) -> str:
    """Return the line with which the model refused the object's sentence in this video, or ""."""
    return found.refusal if isinstance(found, RefusedObject) else ""


class Tracker(Protocol):
    """Finds one object per sentence in a video and yields its masks frame by frame."""

    def start[F: Picture](
        self, video: Video[F], sentences: Sequence[tuple[str, str]]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]:
        """Yield each frame with its objects; the video may be read once before the first.

        Args:
            sentences: (long, short) expressions.

        Yields:
            The source's own frame, and one object per sentence.
        """


@runtime_checkable
class ChunkedTracker(Tracker, Protocol):
    """A tracker whose network reads a video in chunks, so that it can do with less memory."""

    def halved(self, frames: int) -> tuple[Tracker, int] | None:
        """Return a copy with half the chunk for a video of this length, and that chunk.

        None at a chunk of one frame.
        """


@runtime_checkable
class PretrainedTracker(Tracker, Protocol):
    """A tracker that loads pretrained networks when it needs them, as the video tool's do."""

    @property
    def weights(self) -> dict[str, str]:
        """The names of its weights, by their keys in the section `zero_shot`."""

    def is_cut(self, sentence: str) -> bool:
        """See Segmenter."""

    def download_size(self, search: bool = True) -> int:
        """See Segmenter."""
