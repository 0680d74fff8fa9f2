"""The tracker of a base that remembers earlier frames, as SAMWISE does."""

import sys
from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from itertools import batched
from typing import Any

from tqdm import tqdm

from losh.core.media.videos import Picture, Size, Video
from losh.inference.interface import TrackedObject
from losh.inference.tracker import PredictedObject, WholeVideoTracker
from losh.networks.losh.structures import size_of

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
        """See Tracker. `encode_video` runs once per chunk, for all sentences."""
        predictor, inside = self.predictor, self.predictor.input_size.size_of(*video.size)
        pieces = batched(range(video.count), predictor.model.base.chunk or 1, strict=False)
        pasts: dict[tuple[str, str], dict[int, Any]] = {(a, b): {} for a, b in sentences}
        self._tell_time(video.count, len(pasts), inside)
        for frames, encoded in self._chunks(video, [*map(len, pieces)]):
            clips, features = encoded()
            common, tracks = (predictor, self.protocol, size_of(clips.pad.shape[2:]), inside), {}
            for (long, short), past in pasts.items():
                output = predictor.run(clips, [long], [short], features, past)
                (tracks[long, short],) = predictor.predictions(output, query=0, mixed=True)
                del output  # not beside the next sentence's
            ordered = [tracks[long, short] for long, short in sentences]
            del clips, features, encoded  # nor beside the next chunk's
            for k, frame in enumerate(frames):
                objects = [(float(x.scores[k, 0]), [s[k] for s in x.logits]) for x in ordered]
                yield frame, [PredictedObject(score, logits, *common) for score, logits in objects]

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
