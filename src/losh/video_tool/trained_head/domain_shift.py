"""Domain shift: whether a video resembles those that the head was trained on (ours)."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

import numpy as np
import torch.nn.functional as F
from torch import Tensor

from losh.core.media.tiles import Tiling, likely_scales
from losh.inference.predictor import Predictor
from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.pretrained.frozen.vision import normalised

MIN_SIMILARITY = 0.7
"""`max_similarity` from which a frame is in the training's domain. Clips of one kind of surgery
reach 0.87 with each other, and unrelated clips at most 0.68."""
SAMPLED = 4
"""Tiles that stand for a frame."""


@dataclass(frozen=True)
class TrainingDomain:
    """How the training frames look."""

    scenes: Sequence[Sequence[float]]
    """The `frame_embedding` of some of them."""
    least: float
    """The threshold of `max_similarity`, below which the untrained model answers."""

    def contains(self, embedding: np.ndarray) -> bool:
        """Whether a `frame_embedding` is like one of them."""
        return bool(max_similarity(np.array(self.scenes), embedding[None])[0] >= self.least)


def frame_embedding(
    predictor: Predictor, frame: np.ndarray | Tensor, scale: float | Literal["whole"] | None = None
) -> np.ndarray:
    """Return the mean of a frame's patch features in the deepest layer, as a unit vector.

    Args:
        frame: uint8 [H, W, 3] RGB, or its cached features [h, w, C].
        scale: at which a picture is read; None: the predictor's likeliest.
    """
    backbone, size = predictor.model.base.backbone, predictor.input_size
    assert isinstance(backbone, FrozenBackbone)
    if isinstance(frame, np.ndarray):
        scale = scale or likely_scales(predictor.scales, size, (frame.shape[0], frame.shape[1]))[0]
        tiling = Tiling.of(frame.shape, size, None if isinstance(scale, str) else scale)
        some = np.random.default_rng(0).permutation(len(tiling))[:SAMPLED].tolist()
        tiles = normalised(tiling.cut(frame, size, some), predictor.texts.device)
        frame = backbone.encoders.encode(tiles, False)[0].flatten(0, 1)
    layers = backbone.recipe.layers or [0]
    deepest = frame.float().mean((0, 1)).chunk(len(layers))[layers.index(max(layers))]
    return F.normalize(deepest, dim=0).cpu().numpy()


def max_similarity(scenes: np.ndarray, others: np.ndarray) -> np.ndarray:
    """Return the cosine of each of `others` [m, C] with the nearest of `scenes` [n, C]: [m]."""
    return (others.reshape(-1, scenes.shape[1]) @ scenes.T).max(1)
