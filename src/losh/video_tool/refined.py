"""Any model with its masks refined by SAM 2, on whole videos and on annotated frames."""

from collections.abc import Generator, Sequence
from dataclasses import dataclass, replace

import numpy as np
import torch

from losh.core.media.masks import Rle, encode, mask_iou
from losh.core.media.videos import Picture, SomeFrames, StoredVideo, Video
from losh.core.params import ZeroShotParams
from losh.data.clips.samples import Sample
from losh.inference.interface import ChunkedTracker, Tracker
from losh.inference.segmenter import Network, SampleSet, Segmenter, frame_of
from losh.video_tool.candidates.candidate import Expressions, FoundObject
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.pretrained.sam2 import load_sam2
from losh.video_tool.tracking.shot_tracker import ShotTracker
from losh.video_tool.zero_shot.model import download_size

NEARLY = 0.9
"""A mask with this share of the highest confidence may start a lost track again."""


@dataclass(frozen=True)
class RefiningTracker:
    """A Tracker whose objects and scores are those of another, and whose masks are SAM 2's."""

    inner: Tracker
    params: ZeroShotParams
    device: torch.device

    def halved(self, frames: int) -> tuple[Tracker, int] | None:
        """See ChunkedTracker."""
        found = self.inner.halved(frames) if isinstance(self.inner, ChunkedTracker) else None
        return found and (replace(self, inner=found[0]), found[1])

    def start[F: Picture](
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """See Tracker. An object that the inner model never sees stays empty."""
        tracker, size = ShotTracker(video, self.params, self.device), video.size
        load_sam2(self.params, self.device)  # wrong weights are refused before the inner model runs
        rough: list[list[Rle | None]] = [[] for _ in sentences]
        scores: list[list[float]] = [[] for _ in sentences]
        for _, objects in self.inner.start(video, sentences):
            for i, found in enumerate(objects):
                rough[i].append(encode(found.mask(size)))
                scores[i].append(found.score)
        prompts = list(map(confident_prompts, rough, scores, strict=True))
        tracked = iter(tracker.track([given for given in prompts if given], repairs=False))
        masks = [next(tracked) if given else [None] * video.count for given in prompts]
        for t, frame in enumerate(video.frames()):
            yield frame, [FoundObject.of(s[t], m[t]) for s, m in zip(scores, masks, strict=True)]


def confident_prompts(masks: Sequence[Rle | None], scores: Sequence[float]) -> list[Prompt]:
    """Return the most confident of an object's masks, the best first.

    Confidence is the score times the mask's agreement with the frames beside it: a mask that jumps
    to another object for a moment often has a high score too (ours).
    """
    confidence = {}
    for t, mask in enumerate(masks):
        if mask:
            near = [other for other in masks[max(t - 1, 0) : t + 2] if other]
            confidence[t] = scores[t] * float(np.sum([mask_iou(one, mask) for one in near]))
    order = sorted(confidence, key=lambda t: -confidence[t])
    return [
        Prompt(t, mask=masks[t]) for t in order if confidence[t] >= NEARLY * confidence[order[0]]
    ]


class RefinedSegmenter(Segmenter):
    """The inner model finds the objects; its most confident masks prompt SAM 2."""

    def __init__(self, inner: Segmenter, params: ZeroShotParams, device: torch.device) -> None:
        self.inner, self.refiner = inner, RefiningTracker(inner.tracker, params, device)
        super().__init__(self.refiner, f"{inner.description}; refined by SAM 2", inner.reads_short)

    @property
    def network(self) -> Network | None:
        """See Segmenter."""
        return self.inner.network

    def tracking(self, wanted: SampleSet, samples: list[Sample]) -> tuple[Tracker, StoredVideo]:
        """Let SAM 2 track through the scored frames alone.

        Its prompts come from the very masks that are scored without refinement, so that the two
        scores differ by the refinement only.
        """
        found: dict[int, dict[tuple[str, str], FoundObject]] = {}
        for sample, one in self.inner.annotated_frames(
            SampleSet(samples, wanted.store, wanted.root, halved=wanted.halved)
        ):
            best = FoundObject.of(float(one.scores[one.best]), encode(one.masks[one.best]))
            found.setdefault(frame_of(sample), {})[sample.long, sample.short] = best
        video = SomeFrames(wanted.store, samples[0].video, sorted(found))
        every = self.refiner.params.model_copy(update={"sam2_step": 1, "cuts": False})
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
class _Replay:
    """A tracker whose objects are known: per frame, by (long, short) expression."""

    objects: list[dict[tuple[str, str], FoundObject]]

    def start[F: Picture](
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        for frame, found in zip(video.frames(), self.objects, strict=True):
            yield frame, [found.get(pair, FoundObject(0.0, [])) for pair in sentences]
