"""A video's frames at a network's input size, made ready by threads while the network works."""

from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import chain
from typing import Any

import numpy as np

from losh.core.media.resizing import InputSize
from losh.core.media.videos import Picture, Size, StoredFrame, StoredVideo, Video
from losh.core.runtime.prefetch import read_ahead
from losh.core.runtime.threads import mapped
from losh.errors import UserError

MOST_BYTES = 2**29
"""Of the frames that are ready before the network asks for them."""


@dataclass(frozen=True)
class LoadedVideo(StoredVideo):
    """A stored video whose first frames are decoded already, each beside its resized copy."""

    input_size: InputSize
    loaded: list[tuple[StoredFrame, np.ndarray]] = field(compare=False, repr=False)

    @classmethod
    def of(cls, video: StoredVideo, input_size: InputSize, threads: int) -> StoredVideo:
        """Load as many frames as fit; a damaged one is left to the reader, for its error."""
        loaded: list[tuple[StoredFrame, np.ndarray]] = []

        def load(t: int) -> tuple[StoredFrame, np.ndarray]:
            image = video.store.frame(video.name, t)
            return StoredFrame(image), input_size.resize(image, size)

        with suppress(UserError):
            size = input_size.size_of(*(original := video.size))
            loaded += mapped(load, video.indices[: _fitting(original, size)], threads)
        return cls(video.store, video.name, input_size, loaded)

    @property
    def size(self) -> Size:
        """See StoredVideo."""
        return self.loaded[0][0].image.shape[:2] if self.loaded else super().size


def resized_frames[F: Picture](
    video: Video[F], input_size: InputSize, ahead: int, threads: int
) -> Generator[tuple[F, np.ndarray]]:
    """Yield each frame with its resized copy, uint8 [h, w, 3]; up to `ahead` are made meanwhile."""
    size = input_size.size_of(*(original := video.size))
    is_loaded = isinstance(video, LoadedVideo) and video.input_size == input_size
    loaded: list[Any] = video.loaded if is_loaded and isinstance(video, LoadedVideo) else []
    rest: Iterator[F] = video.frames(len(loaded)) if loaded else video.frames()
    pairs = mapped(lambda frame: (frame, input_size.resize(frame.image, size)), rest, threads)
    ahead = max(1, min(ahead, _fitting(original, size)))
    with closing(pairs), closing(read_ahead(chain(loaded, pairs), ahead)) as ready:
        yield from ready


def _fitting(*sizes: Size) -> int:
    return MOST_BYTES // sum(3 * height * width for height, width in sizes)
