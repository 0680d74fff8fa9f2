"""Whether a video resembles those that a head on frozen features was trained on (ours)."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import torch.nn.functional as F
from torch import Tensor

from losh.masking.inference.predictor import Predictor
from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.pretrained.frozen.vision import normalised

FAMILIAR = 0.7
"""`likeness` from which a frame is of the training's kind. Clips of one kind of surgery reach 0.87
with each other, and unrelated clips at most 0.68."""


@dataclass(frozen=True)
class Footage:
    """How the training frames look."""

    scenes: Sequence[Sequence[float]]
    """`scene_of` some of them."""
    least: float
    """The threshold of `likeness`, below which the untrained model answers."""

    def has(self, scene: np.ndarray) -> bool:
        """Whether `scene_of` a frame is like one of them."""
        return bool(likeness(np.array(self.scenes), scene[None])[0] >= self.least)


def scene_of(predictor: Predictor, frame: np.ndarray | Tensor) -> np.ndarray:
    """Return the mean of a frame's patch features in the deepest layer, as a unit vector.

    Args:
        frame: uint8 [H, W, 3] RGB, or its cached features [h, w, C].
    """
    backbone, size = predictor.model.base.backbone, predictor.input_size
    assert isinstance(backbone, FrozenBackbone)
    if isinstance(frame, np.ndarray):
        image = size.resize(frame, size.size_of(*frame.shape[:2]))
        frame = backbone.encoders.encode(normalised(image, predictor.texts.device), False)[0]
    layers = backbone.recipe.layers or [0]
    deepest = frame.float().mean((0, 1)).chunk(len(layers))[layers.index(max(layers))]
    return F.normalize(deepest, dim=0).cpu().numpy()


def likeness(scenes: np.ndarray, others: np.ndarray) -> np.ndarray:
    """Return the cosine of each of `others` [m, C] with the nearest of `scenes` [n, C]: [m]."""
    return (others.reshape(-1, scenes.shape[1]) @ scenes.T).max(1)
