"""The tracker: one object per sentence through a whole video, in memory that does not grow.

`WholeVideoTracker` implements `interface.Tracker` for LoSh's networks. Those that carry a state
from chunk to chunk have a subclass, `MemoryTracker`.
"""

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import lru_cache, partial
from itertools import accumulate, islice
from typing import Self, cast

import numpy as np
import torch
from torch import Tensor

from losh.core.media.videos import Picture, Size, StoredVideo, Video
from losh.core.media.windows import chunks
from losh.core.runtime.prefetch import read_ahead
from losh.core.runtime.progress import Progress
from losh.data.clips.batches import pad_frames
from losh.errors import UserError
from losh.inference.first_pass import KeptPredictions
from losh.inference.interface import TrackedObject
from losh.inference.predictor import Prediction, Predictor, best_query
from losh.networks.losh.structures import Clips, FrameSizes, VideoFeats, size_of
from losh.networks.pretrained.frozen.store import FeatureStore

AHEAD = 8
"""Frames that are decoded while the network works."""


@dataclass(frozen=True)
class PredictedObject:
    """A `TrackedObject` of LoSh."""

    score: float
    logits: list[Tensor]
    """Per stream [1, h, w]."""
    predictor: Predictor
    protocol: str
    padded: Size
    """Size of the network's input."""
    clip: Size
    """Size of the video in that input, without padding."""

    def mask(self, size: Size) -> np.ndarray:
        """See TrackedObject."""
        return self.predictor.joint_masks(self.logits, *self._target(size))[0]

    def probability(self, size: Size) -> np.ndarray:
        """See TrackedObject."""
        return self.predictor.joint_probabilities(self.logits, *self._target(size))[0]

    def stream_masks(self, size: Size) -> np.ndarray:
        """See TrackedObject."""
        return self.predictor.stream_masks(self.logits, *self._target(size))

    def _target(self, size: Size) -> tuple[FrameSizes, str]:
        return FrameSizes(self.padded, self.clip, size), self.protocol


@dataclass(frozen=True)
class WholeVideoTracker:
    """The published choice: per sentence the one query with the highest mean score over the video.

    A video that does not fit into one chunk is read twice. The first pass gives the scores of all
    queries, and keeps the masks of the best one so far. The second predicts only the chunks in
    which that was not the chosen query.
    A base without `stable_queries` chooses in each chunk, in one pass.
    """

    predictor: Predictor
    protocol: str
    """Selects the base pipeline's mask rule, such as davis."""
    chunk: int | None = None
    """Frames at once; None: the whole video, as published."""
    features: FeatureStore | None = None
    """Holds the frozen encoders' features of a stored dataset's videos, with all their frames."""

    def cache_of(self, video: Video) -> FeatureStore | None:
        """Return `features`, if they hold this video as it is read."""
        features = self.features
        has = features and isinstance(video, StoredVideo) and self._is_cached(features, video.name)
        return features if has else None

    def _is_cached(self, features: FeatureStore, video: str) -> bool:
        return features.has(video)

    def halved(self, frames: int) -> tuple[Self, int] | None:
        """See ChunkedTracker."""
        longest = max(map(len, chunks(frames, self.chunk or frames)))
        half = (longest + 1) // 2
        return (replace(self, chunk=half), half) if longest > 1 else None

    def start[F: Picture](
        self, video: Video[F], sentences: Sequence[tuple[str, str]]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]:
        """See Tracker. The visual encoder runs once per chunk and pass, for all sentences."""
        lengths = [len(piece) for piece in chunks(video.count, self.chunk or video.count)]
        pairs = list(dict.fromkeys((long, short) for long, short in sentences))
        queries: Sequence[int | None] = [None] * len(pairs)
        padded: Size | None = None
        inside, device = self.predictor.input_size.size_of(*video.size), self.predictor.texts.device
        with closing(KeptPredictions()) as kept:
            if len(lengths) > 1 and self.predictor.model.base.stable_queries:
                queries, padded = self._choose(video, lengths, pairs, kept)
            for number, (frames, encoded) in enumerate(self._chunks(video, lengths)):
                padded = padded or size_of(encoded()[0].frames.shape[-2:])
                common, tracks = (self.predictor, self.protocol, padded, inside), {}
                for pair, query in zip(pairs, queries, strict=True):
                    if found := kept.get((number, pair, query), device):
                        tracks[pair] = found.scores[:, query].tolist(), found
                    else:
                        tracks[pair] = self._predict(*encoded(), pair, query)
                ordered = [tracks[long, short] for long, short in sentences]
                for k, frame in enumerate(frames):
                    yield (
                        frame,
                        [
                            PredictedObject(scores[k], [x[k] for x in found.logits], *common)
                            for scores, found in ordered
                        ],
                    )

    def _choose[F: Picture](
        self,
        video: Video[F],
        lengths: list[int],
        sentences: Sequence[tuple[str, str]],
        kept: KeptPredictions,
    ) -> tuple[list[int], Size]:
        """Run the first pass, and fill `kept` by chunk, sentence and query.

        Returns:
            Each sentence's query with the highest mean score, and the size of the network's input.
        """
        scores: list[list[Tensor]] = [[] for _ in sentences]
        parts = self._chunks(video, lengths)
        bar = Progress(parts, "find objects", len(lengths), unit="chunk", leave=False)
        for number, (_, encoded) in enumerate(bar):
            clips, features = encoded()
            for collected, (long, short) in zip(scores, sentences, strict=True):
                output = self.predictor.run(clips, [long], [short], features)
                collected.append(self.predictor.scores(output)[0].float().cpu())
                query = best_query(torch.cat(collected))
                (found,) = self.predictor.predictions(output, query=query, mixed=True)
                kept.add((number, (long, short), query), found)
                del output, found  # not beside the next sentence's
        queries = [best_query(torch.cat(collected)) for collected in scores]
        return queries, size_of(clips.frames.shape[-2:])

    def _predict(
        self, clips: Clips, features: VideoFeats, pair: tuple[str, str], query: int | None
    ) -> tuple[list[float], Prediction]:
        """Return one query's scores in a chunk, and the prediction with its masks.

        Args:
            query: None: the best one of this chunk.
        """
        output = self.predictor.run(clips, [pair[0]], [pair[1]], features)
        (found,) = self.predictor.predictions(output, best_only=True, query=query, mixed=True)
        return found.scores[:, found.best if query is None else query].tolist(), found

    def _chunks[F: Picture](
        self, video: Video[F], lengths: list[int]
    ) -> Iterator[tuple[list[F], Callable[[], tuple[Clips, VideoFeats]]]]:
        """Yield each chunk's frames, and a function that makes its input and features once.

        Frames are decoded meanwhile.
        """

        def encode(images: Sequence[np.ndarray], span: slice) -> tuple[Clips, VideoFeats]:
            store, stored = self.cache_of(video), cast(StoredVideo, video)
            cached = store.window(stored.name, stored.indices[span]) if store else ()
            return self._encode(np.stack(images), cached)

        input_size = self.predictor.input_size
        size = input_size.size_of(*video.size)
        resized = ((frame, input_size.resize(frame.image, size)) for frame in video.frames())
        with closing(read_ahead(resized, AHEAD)) as ready:
            for length, end in zip(lengths, accumulate(lengths), strict=True):
                part = list(islice(ready, length))
                if len(part) < length:
                    raise UserError("the video became shorter while it was read", "Start again")
                frames, images = zip(*part, strict=True)
                yield list(frames), lru_cache(partial(encode, images, slice(end - length, end)))

    @torch.no_grad()
    def _encode(self, images: np.ndarray, cached: tuple[Tensor, ...]) -> tuple[Clips, VideoFeats]:
        model, device = self.predictor.model, self.predictor.texts.device
        input_format = model.base.padded(model.base.input_format(training=False))
        pixels, pad = pad_frames([torch.from_numpy(images)], device, input_format)
        clips = Clips(pixels, pad, torch.arange(len(images), device=device)[None])
        model.eval()
        with self.predictor.compute.running():
            features = tuple(x[None].to(device) for x in cached)
            return clips, model.base.encode_video(clips.frames, clips.pad, features)
