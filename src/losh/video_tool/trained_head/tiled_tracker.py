"""The tracker of a dense head, which can read large frames in tiles (ours)."""

from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, cast

import torch
from torch import Tensor

from losh.core.media.tiles import Tiling
from losh.core.media.videos import Picture, Video
from losh.inference.interface import TrackedObject
from losh.inference.predicted_object import PredictedObject
from losh.inference.predictor import Prediction
from losh.inference.tracker import WholeVideoTracker
from losh.networks.pretrained.frozen.store import FeatureStore

TILES = 4
"""Tiles that the network reads at once."""


@dataclass(frozen=True)
class TiledTracker(WholeVideoTracker):
    """Reads each tile as a picture, and blends their logits into one map for the frame."""

    scale: float | Literal["whole"] | None = None
    """A number reads frames in tiles. None reads them whole, unless `scaling` chooses."""
    noted: set[str] = field(default_factory=set, compare=False, repr=False)
    """The notes on scales that were printed, so that a folder of pictures gets each once."""

    @property
    def tile_scale(self) -> float | None:
        """The scale of the tiles; None where frames are read whole."""
        return None if isinstance(self.scale, str) else self.scale

    def _is_cached(self, features: FeatureStore, video: str) -> bool:
        return features.has(video, self.tile_scale)

    def start[F: Picture](
        self, video: Video[F], sentences: Sequence[tuple[str, str]]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]:
        """See Tracker."""
        if not self.tile_scale:
            yield from super().start(video, sentences)
            return
        sentences = [(long, short) for long, short in sentences]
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
                predicted = self.predict(clips, features, sentences, {})
                for parts, (one, query) in zip(
                    found, (predicted[x] for x in sentences), strict=True
                ):
                    parts.append((one.scores[:, query].tolist(), one))
            stride, objects = clips.frames.shape[-1] // found[0][0][1].logits[0].shape[-1], []
            for parts in found:
                streams = zip(*(one.logits for _, one in parts), strict=True)
                maps = (tiling.blend(torch.cat(x)[:, 0].cpu().numpy(), stride) for x in streams)
                logits = [torch.from_numpy(one)[None] for one in maps]
                objects.append(PredictedObject(max(max(x) for x, _ in parts), logits, *common))
            yield frame, objects
