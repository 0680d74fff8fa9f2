"""The tracker: one object per sentence through a whole video, in memory that does not grow.

`WholeVideoTracker` implements `interface.Tracker` for LoSh's networks. Another model, such as one
that carries a state from frame to frame, becomes a class with the same `start`.
"""

from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from itertools import accumulate, islice
from typing import Any, Literal, cast

import numpy as np
import torch
from torch import Tensor

from losh.core.media.tiles import Tiling
from losh.core.media.videos import F, Size, StoredVideo, Video
from losh.core.media.windows import chunks
from losh.core.runtime.files import read_ahead
from losh.core.runtime.progress import Progress
from losh.data.clips.batches import pad_frames
from losh.errors import UserError
from losh.inference.interface import TrackedObject
from losh.inference.predictor import Prediction, Predictor, best_query
from losh.legacy.networks import call_encode_video
from losh.networks.losh.structures import Clips, FrameSizes, VideoFeats, size_of
from losh.networks.pretrained.frozen.store import FeatureStore

AHEAD = 8
"""Frames that are decoded while the network works."""
TILES = 4
"""Tiles that the network reads at once."""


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

    A video that does not fit into one chunk is read twice: first for the scores of all queries,
    which are few numbers, then for the masks of the chosen query.
    A base without `stable_queries` chooses in each chunk, in one pass.
    """

    predictor: Predictor
    protocol: str
    """Selects the base pipeline's mask rule, such as davis."""
    chunk: int | None = None
    """Frames at once; None: the whole video, as published."""
    features: FeatureStore | None = None
    """Holds the frozen encoders' features of a stored dataset's videos, with all their frames."""
    scale: float | Literal["whole"] | None = None
    """A number reads frames in tiles (`losh.core.media.tiles`), which only a dense head can. None
    reads them whole, unless `losh.video_tool.trained_head.scaling` chooses."""
    noted: set[str] = field(default_factory=set, compare=False, repr=False)
    """The notes on scales that were printed, so that a folder of pictures gets each once."""

    @property
    def tile_scale(self) -> float | None:
        """The scale of the tiles; None where frames are read whole."""
        return None if isinstance(self.scale, str) else self.scale

    def cache_of(self, video: Video) -> FeatureStore | None:
        """Return `features`, if they are of this video at this scale."""
        is_stored = self.features and isinstance(video, StoredVideo)
        has = is_stored and cast(Any, self.features).has(cast(Any, video).name, self.tile_scale)
        return self.features if has else None

    def start(
        self, video: Video[F], sentences: Sequence[tuple[str, str]]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]:
        """See Tracker. The visual encoder runs once per chunk and pass, for all sentences."""
        if self.tile_scale:
            yield from self._in_tiles(video, sentences)
            return
        lengths = [len(piece) for piece in chunks(video.count, self.chunk or video.count)]
        queries: Sequence[int | None] = [None] * len(sentences)
        if len(lengths) > 1 and self.predictor.model.base.stable_queries:
            queries = self._choose(video, lengths, sentences)
        inside = self.predictor.input_size.size_of(*video.size)
        for frames, clips, features in self._chunks(video, lengths):
            common = (self.predictor, self.protocol, size_of(clips.frames.shape[-2:]), inside)
            tracks = [
                self._predict(clips, features, pair, query)
                for pair, query in zip(sentences, queries, strict=True)
            ]
            for k, frame in enumerate(frames):
                yield (
                    frame,
                    [
                        PredictedObject(scores[k], [x[k] for x in found.logits], *common)
                        for scores, found in tracks
                    ],
                )

    def _in_tiles(
        self, video: Video[F], sentences: Sequence[tuple[str, str]]
    ) -> Iterator[tuple[F, Sequence[TrackedObject]]]:
        """Read each tile as a picture, and blend their logits into one map for the frame."""
        usual, cache = self.predictor.input_size, self.cache_of(video)
        tiling, stored = Tiling.of(video.size, usual, self.tile_scale), cast(Any, video)
        common = self.predictor, self.protocol, tiling.size, tiling.size
        for t, frame in enumerate(video.frames()):
            tiles, cached = tiling.cut(frame.image, usual), list[Tensor]()
            if cache:
                sheets = cache.window(stored.name, [stored.indices[t]])
                cached = [x[0].unflatten(0, (len(tiling), -1)) for x in sheets]
            found: list[list[tuple[list[float], Prediction]]] = [[] for _ in sentences]
            for some in (slice(start, start + TILES) for start in range(0, len(tiling), TILES)):
                clips, features = self._encode(tiles[some], tuple(x[some] for x in cached))
                for parts, pair in zip(found, sentences, strict=True):
                    parts.append(self._predict(clips, features, pair, None))
            stride, objects = clips.frames.shape[-1] // found[0][0][1].logits[0].shape[-1], []
            for parts in found:
                streams = zip(*(one.logits for _, one in parts), strict=True)
                maps = (tiling.blend(torch.cat(x)[:, 0].cpu().numpy(), stride) for x in streams)
                logits = [torch.from_numpy(one)[None] for one in maps]
                objects.append(PredictedObject(max(max(x) for x, _ in parts), logits, *common))
            yield frame, objects

    def _choose(
        self, video: Video[F], lengths: list[int], sentences: Sequence[tuple[str, str]]
    ) -> list[int]:
        """Run the first pass: return each sentence's query with the highest mean score."""
        scores: list[list[Tensor]] = [[] for _ in sentences]
        parts = self._chunks(video, lengths)
        bar = Progress(parts, "find objects", len(lengths), unit="chunk", leave=False)
        for _, clips, features in bar:
            for collected, (long, short) in zip(scores, sentences, strict=True):
                output = self.predictor.run(clips, [long], [short], features)
                collected.append(self.predictor.scores(output)[0].float().cpu())
        return [best_query(torch.cat(collected)) for collected in scores]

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

    def _chunks(
        self, video: Video[F], lengths: list[int]
    ) -> Iterator[tuple[list[F], Clips, VideoFeats]]:
        """Yield each chunk's frames, network input and features; frames are decoded meanwhile."""
        input_size = self.predictor.input_size
        size = input_size.size_of(*video.size)
        resized = ((frame, input_size.resize(frame.image, size)) for frame in video.frames())
        with closing(read_ahead(resized, AHEAD)) as ready:
            for length, end in zip(lengths, accumulate(lengths), strict=True):
                part = list(islice(ready, length))
                if len(part) < length:
                    raise UserError("the video became shorter while it was read", "Start again")
                frames, images = zip(*part, strict=True)
                cached: tuple[Tensor, ...] = ()
                if cache := self.cache_of(stored := cast(Any, video)):
                    cached = cache.window(stored.name, stored.indices[end - length : end])
                yield list(frames), *self._encode(np.stack(images), cached)

    @torch.no_grad()
    def _encode(self, images: np.ndarray, cached: tuple[Tensor, ...]) -> tuple[Clips, VideoFeats]:
        model, device = self.predictor.model, self.predictor.texts.device
        input_format = model.base.input_format(training=False)
        pixels, pad = pad_frames([torch.from_numpy(images)], device, input_format)
        clips = Clips(pixels, pad, torch.arange(len(images), device=device)[None])
        model.eval()
        with self.predictor.autocast(device):
            features = tuple(x[None].to(device) for x in cached)
            return clips, call_encode_video(model.base, replace(clips, features=features))
