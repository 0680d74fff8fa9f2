"""The first step of an evaluation: a model's masks, predicted once and kept in scratch/.

No true mask is read here but for its size. So a corrected mask is scored without a network.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import groupby
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.masks import Rle, encode_mask
from losh.core.media.patches import encode_labels
from losh.core.media.stores import FrameStore
from losh.core.media.videos import Size, StoredVideo
from losh.core.runtime.stopwatch import Stopwatch
from losh.data.clips.samples import Sample, build_samples
from losh.errors import UserError
from losh.evaluate.davis import label_map
from losh.evaluate.identity import StageOutputs
from losh.evaluate.masks import Cost, FrameMask, MaskSource, SampleMasks, VideoMasks
from losh.evaluate.score_cache import FinishedParts, Part
from losh.inference.interface import CandidateObject, TrackedObject, Tracker, refusal_of
from losh.inference.segmenter import SampleSet, Segmenter, frame_of
from losh.inference.shorter_chunks import within_memory


@dataclass
class ModelMasks(MaskSource):
    """Runs a model on those videos and batches of a dataset whose masks are not `kept`.

    Attributes:
        root: the folder data/.
    """

    model: Segmenter = field()
    store: FrameStore
    root: Path
    kept: FinishedParts = field(default_factory=FinishedParts)

    @cached_property
    def _outputs(self) -> StageOutputs:
        return StageOutputs(self.root, self.store.root.name)

    def identity(self, video: str) -> str:
        """See MaskSource: its cached features and stored candidates."""
        return self._outputs.digest(video)

    def of_video(self, video: str, expressions: pd.DataFrame, label_maps: bool) -> VideoMasks:
        """See MaskSource. Where few frames are stored, a network predicts each from its window."""
        if self.model.network and self.store.index["protocol"] == "a2d":
            return self._by_windows(expressions)
        sentences = [*zip(expressions["text"], expressions["short_text"], strict=True)]
        annotated = self.store.videos[video]["annotated"]
        sizes = {t: self.store.annotation(video, t).size for t in annotated}
        numbers = [*map(int, expressions["instance"])] if label_maps else []
        order = sorted(range(len(numbers)), key=numbers.__getitem__)
        key = video, self.store.frames_digest(video), [*sizes.items()], sentences, order
        if kept := self._read(key, [video], VideoMasks):
            return kept
        stored = StoredVideo(self.store, video)
        with Stopwatch() as watch:
            track = partial(_track, stored, sentences, sizes, order)
            masks, chunk = within_memory(track, self.model.tracker, stored.count)
        if chunk:
            print(
                f"note: memory ran out for {video}, so its {stored.count} frames are read {chunk} "
                "at a time. That can change its scores; evaluate.chunk sets one length for all "
                "videos"
            )
        masks.cost = Cost(watch.seconds / stored.count, self._outputs.has(video), chunk)
        self._write(key, [video], masks, masks.cost)
        return masks

    def _by_windows(self, expressions: pd.DataFrame) -> VideoMasks:
        samples = build_samples(self.store, expressions, train=False)[0]
        wanted = SampleSet(samples, self.store, self.root)
        found = dict(self.of_samples(wanted, [*range(len(self.batches(wanted)))]))
        masks = VideoMasks({})
        for sample in samples:
            one = found[sample]
            mask = FrameMask(one.masks[one.best], one.scores[one.best] if one.scores else None)
            masks.frames.setdefault(frame_of(sample), []).append(mask)
            masks.cost = one.cost
        return masks

    def batches(self, wanted: SampleSet) -> list[list[Sample]]:
        """See MaskSource."""
        return self.model.batches(wanted)

    def of_samples(
        self, wanted: SampleSet, numbers: list[int]
    ) -> Iterator[tuple[Sample, SampleMasks]]:
        """See MaskSource. Batches stay whole, since a clip's padding depends on its batch."""
        batches, missing = self.batches(wanted), dict[int, Any]()
        for number in numbers:
            batch = batches[number]
            key = wanted.texts_digest, [self._question(wanted, one) for one in batch]
            if kept := self._read(key, [one.video for one in batch], list[SampleMasks]):
                yield from zip(batch, kept, strict=True)
            else:
                missing[number] = key
        first, step = wanted.share.start or 0, wanted.share.step or 1
        for is_missing, consecutive in groupby(range(len(batches)), missing.__contains__):
            run = [*consecutive]
            if is_missing:
                share = slice(first + step * run[0], first + step * (run[-1] + 1), step)
                keys = [(batches[number], missing[number]) for number in run]
                yield from self._predict(replace(wanted, share=share), keys)

    def _question(self, wanted: SampleSet, sample: Sample) -> list[Any]:
        """Return all of a sample that a model sees."""
        video, size = sample.video, None
        with suppress(UserError):  # the prediction stops at it, or skips it
            size = wanted.size(sample)
        frames = video, self.store.frames_digest(video), sample.window, sample.annotated
        return [frames, size, sample.long, sample.short]

    def _predict(
        self, wanted: SampleSet, keys: list[tuple[list[Sample], Any]]
    ) -> Iterator[tuple[Sample, SampleMasks]]:
        """Predict batches, and keep each under its key. One that lacks a sample is not kept."""
        batch_of = {sample: (batch, key) for batch, key in keys for sample in batch}
        waiting, watch = dict[Sample, SampleMasks](), Stopwatch()
        for sample, one in watch.timing(self.model.annotated_frames(wanted)):
            masks, streams = [*map(encode_mask, one.masks)], _streams(one.streams)
            waiting[sample] = SampleMasks(masks, one.scores.tolist(), one.best, streams)
            batch, key = batch_of[sample]
            if all(other in waiting for other in batch):
                frames = {(other.video, frame_of(other)) for other in batch}
                lowered = min(wanted.halved, default=None)
                cost = Cost(watch.lap() / len(frames), self._outputs.has(sample.video), lowered)
                done = [replace(waiting.pop(other), cost=cost) for other in batch]
                self._write(key, [other.video for other in batch], done, cost)
                yield from zip(batch, done, strict=True)
        yield from waiting.items()

    def _read(self, key: Any, videos: list[str], kind: Any) -> Any:
        """Return kept masks. Without features or candidates, those made from any will do."""
        outputs = [*map(self.identity, videos)]
        part = self.kept.read(key, tuple[Any, kind], lambda x: not any(outputs) or x[0] == outputs)
        return part and part.values[1]

    def _write(self, key: Any, videos: list[str], masks: Any, cost: Cost) -> None:
        values = [*map(self.identity, videos)], masks
        self.kept.write(key, Part(values, is_lowered=bool(cost.lowered_to)))


def _track(
    video: StoredVideo,
    sentences: list[tuple[str, str]],
    sizes: dict[int, Size],
    order: list[int],
    tracker: Tracker,
) -> VideoMasks:
    """Mask every frame of a video.

    Args:
        sizes: of the annotations, by frame.
        order: the sentences' indices in the order of their labels; empty: no label maps.
    """
    row, frames, labels = video.store.videos[video.name], {}, {}
    shown = [*sizes][len(sizes) // 2] if sizes else None
    with closing(tracker.start(video, sentences)) as tracked:
        for t, (_, found) in zip(video.indices, tracked, strict=False):
            size = sizes.get(t, (row["height"], row["width"]))
            frames[t] = [_frame_mask(one, size, with_streams=t == shown) for one in found]
            if order and t in sizes:
                probabilities = np.stack([found[i].probability(size) for i in order])
                labels[t] = encode_labels(label_map(probabilities))
    return VideoMasks(frames, labels if order else None, len(order))


def _frame_mask(found: TrackedObject, size: Size, with_streams: bool = False) -> FrameMask:
    """Encode a tracked object at a size."""
    mask = FrameMask(encode_mask(found.mask(size)), float(found.score), refusal=refusal_of(found))
    if with_streams:
        mask.streams = _streams(found.stream_masks(size))
    if isinstance(found, CandidateObject):
        mask.objects, mask.outlines = found.objects(size), found.first_outlines(size)
        mask.is_start = found.is_start
    return mask


def _streams(masks: Sequence[np.ndarray] | np.ndarray) -> list[Rle]:
    return [*map(encode_mask, masks)] if len(masks) > 1 else []
