"""The interface of all models: a video and sentences in, tracked masks out."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import numpy as np

from losh.core.media.masks import encode_mask
from losh.core.media.packed_masks import Masks
from losh.core.media.stores import Annotation, FrameStore
from losh.core.media.videos import Size, StoredVideo
from losh.core.runtime.hashes import fingerprint
from losh.data.clips.samples import Sample
from losh.errors import NotFinite, UserError
from losh.inference.interface import PretrainedTracker, Tracker

if TYPE_CHECKING:  # scoring takes `SampleSet`, and imports no network
    from losh.inference.predictor import Predictor


@dataclass(frozen=True)
class SamplePrediction:
    """The scores and masks of a sample's queries, at the size of its annotation."""

    scores: np.ndarray
    """float64 `[N]`, of all queries."""
    masks: Masks
    """bool `[N, H, W]`."""
    best: int
    """Index of the query whose mask is scored."""
    streams: Masks
    """bool `[S, H, W]`: the best query's mask by each stream alone."""


Predictions = Iterator[tuple[Sample, SamplePrediction]]


def frame_of(sample: Sample) -> int:
    """Return the index of a sample's annotated frame."""
    return sample.window[sample.annotated[0]]


@dataclass
class SampleSet:
    """Samples of one stored dataset, with one annotated frame each."""

    samples: list[Sample]
    store: FrameStore
    root: Path
    """The folder data/."""
    share: slice = field(default_factory=lambda: slice(None))
    """This process's part of the batches or videos."""
    skipped: list[str] | None = None
    """Collects a line for each sample that cannot be read. None: such a sample is an error."""
    halved: list[int] = field(default_factory=list)
    """Collects each smaller batch size after running out of memory."""

    @cached_property
    def texts_digest(self) -> str:
        """Names the sentences that are encoded together, which decides last bits.

        Empty where each is encoded alone (`Predictor.by_video`).
        """
        texts = {text for one in self.samples for text in (one.long, one.short)}
        return "" if self.store.traits.is_edited else fingerprint(sorted(texts))

    def truths(self, sample: Sample) -> Annotation:
        """Return the true masks of the sample's frame, always with one of its own instance."""
        stored = self.store.annotation(sample.video, frame_of(sample))
        own = stored.codes.get(sample.instance) or encode_mask(stored.mask(sample.instance))
        return replace(stored, codes=stored.codes | {sample.instance: own})

    def size(self, sample: Sample) -> Size:
        """Return the size of the sample's annotation."""
        return self.store.annotation(sample.video, frame_of(sample)).size

    def by_video(self) -> list[list[Sample]]:
        """Return the samples of each video of this process."""
        videos: dict[str, list[Sample]] = {}
        for sample in self.samples:
            videos.setdefault(sample.video, []).append(sample)
        return [videos[name] for name in sorted(videos)][self.share]


class Network(Protocol):
    """A trained network, and the configuration in its model file."""

    predictor: "Predictor"
    config: dict[str, Any]


class Segmenter:
    """The interface by which evaluation, `losh predict`, the demo and the library run a model.

    A model needs only a tracker. A trained network has a subclass, `NetworkSegmenter`.

    Attributes:
        tracker: masks whole videos.
        description: one line about the weights.
        reads_short: whether the short expression affects the masks.
        threads: that may read frames and write masks while the model works.
    """

    threads = 0

    def __init__(self, tracker: Tracker, description: str = "", reads_short: bool = True) -> None:
        self.tracker, self.description, self.reads_short = tracker, description, reads_short

    @property
    def network(self) -> Network | None:
        """The trained network that finds the objects; None for a zero-shot model."""
        return None

    def load(self, video: StoredVideo) -> StoredVideo:
        """Make a video ready for the tracker; another thread calls this, if there are `threads`."""
        return video

    def batches(self, wanted: SampleSet) -> list[list[Sample]]:
        """Return the samples that `annotated_frames` predicts together, of this process."""
        return wanted.by_video()

    def annotated_frames(self, wanted: SampleSet) -> Predictions:
        """Predict each sample's annotated frame, by tracking through its video's stored frames."""
        for samples in wanted.by_video():
            try:
                predictions = list(self._track(wanted, samples))
            except UserError as error:
                if wanted.skipped is None or isinstance(error, NotFinite):
                    raise
                wanted.skipped += [f"{sample.sample_id}: {error}" for sample in samples]
            else:
                yield from predictions

    def tracking(self, wanted: SampleSet, samples: list[Sample]) -> tuple[Tracker, StoredVideo]:
        """Return the tracker and the frames by which the samples of one video are predicted."""
        return self.tracker, StoredVideo(wanted.store, samples[0].video)

    def _track(self, wanted: SampleSet, samples: list[Sample]) -> Predictions:
        tracker, video = self.tracking(wanted, samples)
        pairs = list(dict.fromkeys((sample.long, sample.short) for sample in samples))
        for t, (_, objects) in zip(video.indices, tracker.start(video, pairs), strict=True):
            for sample in samples:
                if frame_of(sample) == t:
                    tracked = objects[pairs.index((sample.long, sample.short))]
                    mask = tracked.mask(wanted.size(sample))[None]
                    yield sample, SamplePrediction(np.array([tracked.score]), mask, 0, mask)

    def with_both_streams(self) -> Segmenter | None:
        """Return a copy that also runs the short stream; None if there is no unused one."""
        return None

    def unknown_words(self, sentences: Sequence[str]) -> list[str]:
        """Return the words that the weights never saw, if the model can tell."""
        return []

    def is_cut(self, sentence: str) -> bool:
        """Return True if the model silently reads only the beginning of the sentence."""
        return isinstance(self.tracker, PretrainedTracker) and self.tracker.is_cut(sentence)

    def download_size(self, search: bool = True) -> int:
        """Return the bytes of the weights that the first video will download.

        Args:
            search: False where boxes or points give all objects.
        """
        tracker = self.tracker
        return tracker.download_size(search) if isinstance(tracker, PretrainedTracker) else 0
