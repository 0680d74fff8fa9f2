"""Videos that are read frame by frame: their interface, and those of a stored dataset."""

from collections.abc import Generator, Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Protocol

import numpy as np

from losh.core.media.stores import FrameStore
from losh.core.runtime import prefetch

Size = tuple[int, int]
"""Height and width in pixels."""


class Picture(Protocol):
    """A frame, with whatever else its source knows of it."""

    @property
    def image(self) -> np.ndarray:
        """uint8 [H, W, 3] RGB."""


class Video[F: Picture](Protocol):
    """A source of frames that can be read more than once."""

    @property
    def count(self) -> int:
        """The number of frames."""

    @property
    def size(self) -> Size:
        """Size of the first frame."""

    def frames(self, start: int = 0) -> Iterator[F]:
        """Yield the frames in order, from frame `start` on; each call begins anew."""


def unclipped_frames(video: Video, start: int = 0) -> Iterator[np.ndarray]:
    """Yield the images in which to measure brightness, from frame `start` on.

    A source of high bit depth has a method `unclipped`, which gives float32 [H, W] grey levels.
    """
    if hasattr(video, "unclipped"):
        return video.unclipped(start)
    return (frame.image for frame in video.frames(start))


def measures_of(video: Video) -> dict[type, Any]:
    """Return what has been measured of a video, by its type, so that no pass is made twice.

    A source without the attribute `measures` keeps nothing.
    """
    return getattr(video, "measures", {})


def read_ahead[F: Picture](frames: Iterator[F], most: int) -> Generator[F]:
    """Yield frames, while a thread reads up to `most` later ones; its errors come in their turn.

    A caller that wants only the first frame starts no thread.
    """
    yield from islice(frames, 1)
    yield from prefetch.read_ahead(frames, most, wait=False)  # the garbage collector may be in it


@dataclass(frozen=True)
class StoredFrame:
    """A frame of a stored video."""

    image: np.ndarray
    """uint8 [H, W, 3] RGB."""


@dataclass(frozen=True)
class StoredVideo:
    """The stored frames of a dataset's video: all, or those of windows (A2D-Sentences)."""

    store: FrameStore
    name: str
    measures: dict[type, Any] = field(default_factory=dict, init=False, compare=False, repr=False)
    """See `measures_of`."""

    @property
    def indices(self) -> list[int]:
        """Each frame's index in the original video."""
        return self.store.videos[self.name]["stored"]

    @property
    def count(self) -> int:
        """The number of frames."""
        return len(self.indices)

    @property
    def size(self) -> Size:
        """Size of the first frame."""
        height, width = self.store.frame(self.name, self.indices[0]).shape[:2]
        return height, width

    def frames(self, start: int = 0) -> Iterator[StoredFrame]:
        """Yield the frames in order, from the one at `start` in `indices`."""
        return (StoredFrame(self.store.frame(self.name, t)) for t in self.indices[start:])


@dataclass(frozen=True)
class SomeFrames(StoredVideo):
    """Some of a stored video's frames, as a video of their own."""

    chosen: list[int]

    @property
    def indices(self) -> list[int]:
        """See StoredVideo."""
        return self.chosen
