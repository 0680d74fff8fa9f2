"""Training clips of which each is one tile of its frames (ours)."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import numpy as np
import torch

from losh.core.media.images import VOID
from losh.core.media.masks import Rle, box_of
from losh.core.media.patches import sampled
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.media.tiles import Tiling
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.dataset import FLOW_STRIDE, LoadedClip
from losh.data.clips.samples import Sample
from losh.data.clips.transform import Crop, Transform
from losh.networks.pretrained.frozen.store import FeatureStore

WITH_OBJECTS = 0.75
"""Share of the draws that are among the tiles with an object. In a large frame few may have one."""
CROWDED = 20e6
"""Pixels times objects of a frame from which its masks are not decoded at the frame's size."""


def is_crowded(store: FrameStore) -> bool:
    """Whether a dataset's training videos need `TiledClips` even if each frame is one tile."""
    return any(
        row["height"] * row["width"] * len(shown) > CROWDED
        for row in store.videos.values()
        if row["split"] == "train"
        for shown in row["instances"].values()
    )


class TiledClips(AugmentedClips):
    """See AugmentedClips. The samples are dense, and their targets are made of single objects.

    The tiles are those of prediction, and augmentation treats one as it does a frame.

    Args:
        scales: dataset -> `video_scales`. Any other video is one tile.
    """

    def __init__(self, *args: Any, scales: Mapping[str, Mapping[str, float]], **more: Any) -> None:
        super().__init__(*args, **more)
        self.scales = scales

    def _tiling(self, sample: Sample) -> Tiling:
        row = self.frames[sample.dataset].videos[sample.video]
        scale = self.scales[sample.dataset].get(sample.video)
        return Tiling.of((row["height"], row["width"]), self.input_size, scale)

    def _draw(
        self, group: list[Sample], rng: np.random.Generator, seed: tuple[int, ...]
    ) -> LoadedClip | None:
        tiling, among = self._tiling(group[0]), []
        if len(tiling) > 1 and rng.random() < WITH_OBJECTS:
            boxes = _boxes(self._codes(group[0], group[0].annotated[0]), tiling)
            among = [i for i in range(len(tiling)) if _meets(boxes, tiling.box(i)).any()]
        tile = int(rng.choice(among or len(tiling)))
        return super()._draw([replace(sample, tile=tile) for sample in group], rng, seed)

    def _usual_size(self, frame: np.ndarray) -> InputSize:
        short, long = sorted(frame.shape[:2])
        return replace(self.input_size, short_side=short, long_side=long)

    def _read_window(self, sample: Sample) -> tuple[list[np.ndarray], list[dict[str, np.ndarray]]]:
        tiling = self._tiling(sample)
        frames = [tiling.cut(x, self.input_size, [sample.tile])[0] for x in self._frames(sample)]
        return frames, [_cut(self._codes(sample, k), tiling, sample.tile) for k in sample.annotated]

    def _codes(self, sample: Sample, position: int) -> dict[str, Rle]:
        """Return the single objects of an annotated frame, and its void."""
        store = self.frames[sample.dataset]
        annotation = store.annotation(sample.video, sample.window[position])
        unions = store.videos[sample.video].get("unions", {})
        codes = {name: code for name, code in annotation.codes.items() if name not in unions}
        return codes | ({str(VOID): annotation.void_code} if annotation.void_code else {})

    def _cache_of(self, sample: Sample) -> FeatureStore | None:
        store = self.features.get(sample.dataset)
        scale = self.scales[sample.dataset].get(sample.video)
        return store if store and store.has(sample.video, scale) else None

    def _features(self, sample: Sample) -> tuple[torch.Tensor, ...]:
        cache, tile = self._cache_of(sample), (sample.tile, len(self._tiling(sample)))
        return cache.window(sample.video, sample.window, tile) if cache else ()

    def _field(self, sample: Sample, source: int, target: int) -> np.ndarray:
        tiling = self._tiling(sample)
        crop = Crop(tiling.size, *tiling.corners[sample.tile], *tiling.tile)
        field = super()._field(sample, source, target)
        return Transform(tiling.tile, crop).flow(field, FLOW_STRIDE)


def _boxes(codes: Mapping[str, Rle], tiling: Tiling) -> np.ndarray:
    """Return top, left, bottom and right of each mask in the resized frame: [n, 2, 2]."""
    boxes = np.reshape([box_of(code) for code in codes.values()], (-1, 2, 2))[..., ::-1]
    return boxes * tiling.size / np.reshape([one["size"] for one in codes.values()], (-1, 1, 2))


def _meets(boxes: np.ndarray, tile: tuple[slice, slice]) -> np.ndarray:
    starts, stops = zip(*((side.start, side.stop) for side in tile), strict=True)
    return np.asarray(((boxes[:, 0] < stops) & (boxes[:, 1] > starts)).all(1))


def _cut(codes: Mapping[str, Rle], tiling: Tiling, index: int) -> dict[str, np.ndarray]:
    """Return the masks that reach into a tile, bool [h, w] each. No other is decoded."""
    boxes, tile, masks = _boxes(codes, tiling), tiling.box(index), {}
    for (name, code), box, meets in zip(codes.items(), boxes, _meets(boxes, tile), strict=True):
        if meets:
            starts = np.maximum(np.floor(box[0]), [side.start for side in tile]).astype(int)
            stops = np.minimum(np.ceil(box[1]), [side.stop for side in tile]).astype(int)
            sides = zip(starts, stops, np.divide(code["size"], tiling.size), strict=True)
            rows, columns = (((np.arange(a, b) + 0.5) * step).astype(int) for a, b, step in sides)
            (top, left), masks[name] = starts - tiling.corners[index], np.zeros(tiling.tile, bool)
            masks[name][top:, left:][: len(rows), : len(columns)] = sampled(code, rows, columns)
    return masks
