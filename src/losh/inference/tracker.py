"""The tracker: one object per sentence through a whole video, in memory that does not grow.

`WholeVideoTracker` implements `interface.Tracker` for LoSh's networks.
"""

import sys
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from itertools import accumulate, chain, islice
from typing import Self, cast

import numpy as np
import torch
from torch import Tensor
from tqdm import tqdm

from losh.core.media.resized_frames import resized_frames
from losh.core.media.videos import Picture, Size, StoredVideo, Video
from losh.core.media.windows import chunks
from losh.core.runtime.progress import Progress
from losh.data.clips.batches import pad_frames
from losh.errors import UserError, is_out_of_memory
from losh.inference.first_pass import KeptPredictions
from losh.inference.interface import TrackedObject
from losh.inference.predicted_object import objects_of
from losh.inference.predictor import Prediction, Predictor, best_query
from losh.networks.losh.structures import Clips, Past, VideoFeats, copy_to, size_of
from losh.networks.pretrained.frozen.store import FeatureStore

AHEAD = 8
"""Frames that are decoded while a CPU works; for a GPU, a chunk."""
_PIXEL_BYTES = 2
"""A stream's intermediate results for one pixel of the input, per channel of `d_model`; roughly."""
_LONG = 60.0
"""Seconds of a video from which a user on a CPU is told of them."""
Pair = tuple[str, str]
"""A long and a short expression."""
Queries = dict[Pair, int] | Callable[[Pair, Tensor], int]
"""Each sentence's query, or what picks it by its scores in a chunk, [K, N] on the host."""
Pasts = dict[Pair, Past]
"""The memory of each batch of sentences, under its first one."""
Encoded = tuple[Clips, VideoFeats]


@dataclass(frozen=True)
class WholeVideoTracker:
    """The published choice: per sentence the one query with the highest mean score over the video.

    A video that does not fit into one chunk is read twice. The first pass gives the scores of all
    queries, and keeps the masks of the best one so far. The second predicts only the chunks in
    which that was not the chosen query.
    A base without `stable_queries` chooses in each chunk, in one pass.
    One with a memory is read once too, in chunks of its own length.
    """

    predictor: Predictor
    protocol: str
    """Selects the base pipeline's mask rule, such as davis."""
    chunk: int | None = None
    """Frames at once; None: the whole video, as published."""
    features: FeatureStore | None = None
    """Holds the frozen encoders' features of a stored dataset's videos, with all their frames."""
    halves: bool = field(default=True, kw_only=True)
    """False for a base with a memory, whose masks would change in shorter chunks."""
    told: list[float] = field(default_factory=list, compare=False, kw_only=True)
    """The seconds of the note on a CPU's time, once it is printed."""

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
        return (replace(self, chunk=half), half) if longest > 1 and self.halves else None

    def start[F: Picture](
        self, video: Video[F], sentences: Sequence[Pair]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]:
        """See Tracker. The visual encoder runs once per chunk and pass, for all sentences."""
        predictor, base, lengths = (
            self.predictor,
            self.predictor.model.base,
            self._lengths(video.count),
        )
        pairs = list(dict.fromkeys((long, short) for long, short in sentences))
        queries = dict.fromkeys(pairs, 0) if base.chunk else {}
        padded: Size | None = None
        inside, compute = predictor.input_size.size_of(*video.size), predictor.compute
        pasts = Pasts() if base.chunk else None
        self._tell_time(video.count, len(pairs), inside)
        with closing(KeptPredictions(compute.budget * (compute.device.type != "cpu"))) as kept:
            if len(lengths) > 1 and base.stable_queries and not base.chunk:
                queries, padded = self._choose(video, lengths, pairs, kept)
            for number, (frames, encoded) in enumerate(self._chunks(video, lengths)):
                padded = padded or size_of(encoded()[0].frames.shape[-2:])
                known = ((x, kept.get((number, x, queries.get(x)), compute.device)) for x in pairs)
                found = {pair: (one, queries[pair]) for pair, one in known if one}
                if missing := [pair for pair in pairs if pair not in found]:
                    found |= self.predict(encoded(), missing, queries, pasts)
                ordered = [found[long, short] for long, short in sentences]
                objects = objects_of(ordered, predictor, self.protocol, padded, inside)
                yield from zip(frames, objects or [[] for _ in frames], strict=True)

    @property
    def _streams(self) -> int:
        return 1 + self.predictor.model.reads_short(self.predictor.rule)

    def _lengths(self, frames: int) -> list[int]:
        if own := self.predictor.model.base.chunk:
            return [min(own, frames - first) for first in range(0, frames, own)]
        return [len(piece) for piece in chunks(frames, self.chunk or frames)]

    def _tell_time(self, frames: int, sentences: int, size: Size) -> None:
        each = self.predictor.model.base.cpu_seconds(size) * self._streams
        total = each * frames * sentences
        if self.predictor.texts.device.type == "cpu" and total >= _LONG and not self.told:
            self.told.append(total)
            tqdm.write(
                f"note: on one CPU core this model takes about {each:.2g} s per frame and "
                f"sentence, so {total / 60:.0f} min for {frames} frames and {sentences} "
                "sentence(s)",
                sys.stderr,
            )

    def _choose(
        self, video: Video, lengths: list[int], pairs: list[Pair], kept: KeptPredictions
    ) -> tuple[dict[Pair, int], Size]:
        """Run the first pass, and fill `kept` by chunk, sentence and query.

        Returns:
            Each sentence's query with the highest mean score, and the size of the network's input.
        """
        scores: dict[Pair, list[Tensor]] = {pair: [] for pair in pairs}

        def best_so_far(pair: Pair, latest: Tensor) -> int:
            return best_query(torch.cat([*scores[pair], latest]))

        parts = self._chunks(video, lengths)
        bar = Progress(parts, "find objects", len(lengths), unit="chunk", leave=False)
        for number, (_, encoded) in enumerate(bar):
            padded = size_of(encoded()[0].frames.shape[-2:])
            for pair, (found, query) in self.predict(encoded(), pairs, best_so_far).items():
                scores[pair].append(found.scores)
                kept.add((number, pair, query), found)
        return {pair: best_query(torch.cat(some)) for pair, some in scores.items()}, padded

    def predict(
        self, chunk: Encoded, pairs: Sequence[Pair], queries: Queries, pasts: Pasts | None = None
    ) -> dict[Pair, tuple[Prediction, int]]:
        """Return each sentence's prediction for one query of a chunk, and that query.

        The sentences run in batches that fit into the budget, or else one by one. Without
        `queries`, each gets its best one of this chunk.
        """
        model, found = self.predictor.model, dict[Pair, tuple[Prediction, int]]()
        # A base with a memory must get the same batches in a video's last, shorter chunk.
        pixels = (model.base.chunk or chunk[0].pad.shape[1]) * chunk[0].pad[0, 0].numel()
        each = _PIXEL_BYTES * model.base.d_model * pixels * self._streams
        fitting = self.predictor.compute.budget // each
        size = max(1, fitting) if model.base.batches_sentences else 1
        with self.predictor.compute.switches():
            texts = self.predictor.texts.of_video(chain(*pairs))
        tracker = replace(self, predictor=replace(self.predictor, texts=texts))
        while batch := [pair for pair in pairs if pair not in found][:size]:
            past = None if pasts is None else pasts.setdefault(batch[0], Past({}, {}))
            try:
                found |= tracker._batch(chunk, batch, queries, past)
            except (RuntimeError, MemoryError) as error:
                if len(batch) == 1 or past or not is_out_of_memory(error):
                    raise
                size = 1
        return found

    def _batch(
        self, chunk: Encoded, pairs: list[Pair], queries: Queries, past: Past | None
    ) -> dict[Pair, tuple[Prediction, int]]:
        clips, features = chunk
        if len(pairs) > 1:
            clips = replace(clips, rows=clips.annotated.new_zeros(len(pairs)))
        long, short = ([pair[stream] for pair in pairs] for stream in (0, 1))
        output = self.predictor.run(clips, long, short, features, past)
        if callable(queries):
            chosen = [*map(queries, pairs, self.predictor.scores(output).cpu(), strict=True)]
        else:
            chosen = [queries[pair] for pair in pairs if queries]
        found = self.predictor.predictions(output, True, chosen, mixed=True)
        results = zip(found, chosen or [one.best for one in found], strict=True)
        return dict(zip(pairs, results, strict=True))

    def _chunks[F: Picture](
        self, video: Video[F], lengths: list[int]
    ) -> Iterator[tuple[list[F], Callable[[], Encoded]]]:
        """Yield each chunk's frames, and a function that makes its input and features once."""

        def encode(images: Sequence[np.ndarray], span: slice) -> Encoded:
            store, stored = self.cache_of(video), cast(StoredVideo, video)
            cached = store.window(stored.name, stored.indices[span]) if store else ()
            return self._encode(np.stack(images), cached)

        size, threads = self.predictor.input_size, self.predictor.threads
        ahead = max(AHEAD, *lengths) if threads else AHEAD
        with closing(resized_frames(video, size, ahead, threads)) as ready:
            for length, end in zip(lengths, accumulate(lengths), strict=True):
                part = list(islice(ready, length))
                if len(part) < length:
                    raise UserError("the video became shorter while it was read", "Start again")
                frames, images = zip(*part, strict=True)
                yield list(frames), lru_cache(partial(encode, images, slice(end - length, end)))

    @torch.no_grad()
    def _encode(self, images: np.ndarray, cached: tuple[Tensor, ...]) -> Encoded:
        model, device = self.predictor.model, self.predictor.texts.device
        input_format = model.base.padded(model.base.input_format(training=False))
        pixels, pad = pad_frames([torch.from_numpy(images)], device, input_format)
        clips = Clips(pixels, pad, torch.arange(len(images), device=device)[None])
        model.eval()
        with self.predictor.compute.running():
            features = tuple(copy_to(x[None], device) for x in cached)
            return clips, model.base.encode_video(clips.frames, clips.pad, features)
