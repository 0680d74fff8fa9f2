"""A tracked object of LoSh, and its masks. A GPU makes those of a whole chunk at once."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache, partial

import numpy as np
import torch
from torch import Tensor

from losh.core.media.packed_masks import PackedMasks, pack
from losh.core.media.videos import Size
from losh.inference.interface import ChunkPlace
from losh.inference.masks import label_map
from losh.inference.predictor import Prediction, Predictor
from losh.networks.losh.structures import FrameSizes

_MASK_BYTES = 24
"""Of the intermediate results for one pixel of a mask."""


@dataclass
class PredictedObject:
    """A `TrackedObject` of LoSh."""

    score: float
    logits: list[Tensor]
    """Per stream [1, h, w]."""
    predictor: Predictor
    protocol: str
    padded: Size
    clip: Size
    """Of the network's input, with and without padding."""
    place: ChunkPlace | None = field(default=None, init=False)
    """On a GPU. A copy, which may have other logits, has none."""

    def mask(self, size: Size) -> np.ndarray:
        """See TrackedObject."""
        if self.place:
            masks, frame, sentence, sentences = self.place
            return masks(size, ())[frame * sentences + sentence]
        return self.predictor.joint_masks(self.logits, *self._target(size))[0]

    def probability(self, size: Size) -> np.ndarray:
        """See TrackedObject."""
        return self.predictor.joint_probabilities(self.logits, *self._target(size))[0]

    def stream_masks(self, size: Size) -> np.ndarray:
        """See TrackedObject."""
        if len(self.logits) == 1:
            return self.mask(size)[None]
        return self.predictor.stream_masks(self.logits, *self._target(size))

    def _target(self, size: Size) -> tuple[FrameSizes, str]:
        return FrameSizes(self.padded, self.clip, size), self.protocol


def objects_of(
    found: Sequence[tuple[Prediction, int]], *common: *tuple[Predictor, str, Size, Size]
) -> list[list[PredictedObject]]:
    """Return each frame's objects, of each sentence's prediction with the query of its masks."""
    tracks = [
        [
            PredictedObject(score, logits, *common)
            for score, *logits in zip(one.scores[:, query].tolist(), *one.logits, strict=True)
        ]
        for one, query in found
    ]
    frames = [[*objects] for objects in zip(*tracks, strict=True)]
    if frames and not frames[0][0].logits[0].is_cpu:  # a CPU is fastest with one mask in its cache
        masks = cache(partial(_packed, [one.logits for one, _ in found], *common))
        for k, objects in enumerate(frames):
            for e, one in enumerate(objects):
                one.place = ChunkPlace(masks, k, e, len(objects))
    return frames


def _packed(
    logits: list[list[Tensor]],
    predictor: Predictor,
    protocol: str,
    padded: Size,
    clip: Size,
    size: Size,
    rivals: tuple[int, ...],
) -> PackedMasks:
    """Compute `ChunkPlace.masks` from logits [K, 1, h, w] by sentence and stream."""
    sizes, parts = FrameSizes(padded, clip, size), []
    logits = [logits[e] for e in rivals] or logits
    pixels = max(height * width for height, width in (padded, size))
    step = max(1, predictor.compute.budget // (_MASK_BYTES * pixels * len(logits)))
    for first in range(0, len(logits[0][0]), step):
        streams = [
            torch.cat([x[first : first + step] for x in stream], 1).flatten(0, 1)
            for stream in zip(*logits, strict=True)
        ]
        if rivals:
            rule, joint = predictor.joint(streams, sizes, protocol)
            by_object = rule.at_original(joint, sizes).unflatten(0, (-1, len(rivals))).movedim(1, 0)
            numbers = torch.arange(1, len(rivals) + 1, device=joint.device).view(-1, 1, 1)
            parts.append(pack((label_map(by_object)[:, None] == numbers).flatten(0, 1)))
        else:
            parts.append(pack(predictor.cut(streams, sizes, protocol)))
    return PackedMasks(torch.cat(parts).cpu().numpy(), size)
