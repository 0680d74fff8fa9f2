"""Any model with its masks refined by SAM 2, on whole videos and on annotated frames."""

from collections.abc import Generator, Sequence
from dataclasses import dataclass, replace

import torch

from losh.clips.samples import Sample
from losh.inference.interface import Tracker
from losh.media.videos import F, StoredVideo, Video
from losh.params import ZeroShotParams
from losh.segmenters.network import NetworkSegmenter
from losh.segmenters.refine import RefiningTracker
from losh.segmenters.segmenter import SampleSet, Segmenter, frame_of
from losh.zero_shot.candidates import Expressions, FoundObject, encode
from losh.zero_shot.weights import download_size


class RefinedSegmenter(Segmenter):
    """The inner model finds the objects; its most confident masks prompt SAM 2."""

    def __init__(self, inner: Segmenter, params: ZeroShotParams, device: torch.device) -> None:
        self.inner, self.refiner = inner, RefiningTracker(inner.tracker, params, device)
        super().__init__(self.refiner, f"{inner.description}; refined by SAM 2", inner.reads_short)

    @property
    def network(self) -> NetworkSegmenter | None:
        """See Segmenter."""
        return self.inner.network

    def tracking(self, wanted: SampleSet, samples: list[Sample]) -> tuple[Tracker, StoredVideo]:
        """Let SAM 2 track through the scored frames alone.

        Its prompts come from the very masks that are scored without refinement, so that the two
        scores differ by the refinement only.
        """
        found: dict[int, dict[tuple[str, str], FoundObject]] = {}
        for sample, one in self.inner.annotated_frames(
            SampleSet(samples, wanted.store, wanted.root)
        ):
            best = FoundObject.of(float(one.scores[one.best]), encode(one.masks[one.best]))
            found.setdefault(frame_of(sample), {})[sample.long, sample.short] = best
        video = _SomeFrames(wanted.store, samples[0].video, sorted(found))
        every = self.refiner.params.model_copy(update={"sam2_step": 1})
        replay = _Replay([found[t] for t in video.indices])
        return replace(self.refiner, inner=replay, params=every), video

    def unknown_words(self, sentences: Sequence[str]) -> list[str]:
        """See Segmenter."""
        return self.inner.unknown_words(sentences)

    def is_cut(self, sentence: str) -> bool:
        """See Segmenter."""
        return self.inner.is_cut(sentence)

    def download_size(self, search: bool = True) -> int:
        """See Segmenter."""
        return self.inner.download_size(search) + download_size("sam2", self.refiner.params)


@dataclass(frozen=True)
class _SomeFrames(StoredVideo):
    chosen: list[int]

    @property
    def indices(self) -> list[int]:
        return self.chosen


@dataclass(frozen=True)
class _Replay:
    """A tracker whose objects are known: per frame, by (long, short) expression."""

    objects: list[dict[tuple[str, str], FoundObject]]

    def start(
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        for frame, found in zip(video.frames(), self.objects, strict=True):
            yield frame, [found.get(pair, FoundObject(0.0, [])) for pair in sentences]
