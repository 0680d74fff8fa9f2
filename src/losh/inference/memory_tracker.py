"""The tracker of a base that remembers earlier frames."""

import sys
from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from itertools import batched

from tqdm import tqdm

from losh.core.media.videos import Picture, Size, Video
from losh.inference.interface import TrackedObject
from losh.inference.tracker import WholeVideoTracker

_LONG = 60.0
"""Seconds of a video from which a user on a CPU is told of them."""


@dataclass(frozen=True)
class MemoryTracker(WholeVideoTracker):
    """Reads a video once, in chunks of exactly the base's `chunk`, with a state for each sentence.

    Other chunks would give other masks, so it takes no shorter ones where memory runs out.
    """

    told: list[float] = field(default_factory=list, compare=False)
    """The seconds of the note on the time, once it is printed."""

    def halved(self, frames: int) -> None:
        """See ChunkedTracker."""

    def start[F: Picture](
        self, video: Video[F], sentences: Sequence[tuple[str, str]]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]:
        """See Tracker. A user on a CPU is told the time first, if it is long."""
        size = self.predictor.input_size.size_of(*video.size)
        self._tell_time(video.count, len({*map(tuple, sentences)}), size)
        yield from super().start(video, sentences)

    def _lengths(self, video: Video) -> list[int]:
        pieces = batched(range(video.count), self.predictor.model.base.chunk or 1, strict=False)
        return [*map(len, pieces)]

    def _tell_time(self, frames: int, sentences: int, size: Size) -> None:
        model = self.predictor.model
        each = model.base.cpu_seconds(size) * (1 + model.reads_short(self.predictor.rule))
        total = each * frames * sentences
        if self.predictor.texts.device.type == "cpu" and total >= _LONG and not self.told:
            self.told.append(total)
            tqdm.write(
                f"note: on one CPU core this model takes about {each:.2g} s per frame and "
                f"sentence, so {total / 60:.0f} min for {frames} frames and {sentences} "
                "sentence(s)",
                sys.stderr,
            )
