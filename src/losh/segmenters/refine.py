"""Refinement: another model's most confident masks prompt SAM 2, which tracks them."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np
import torch
from pycocotools import mask as coco_mask

from losh.media.videos import F, Video
from losh.params import ZeroShotParams
from losh.zero_shot.candidates import Expressions, FoundObject, Rle, encode
from losh.zero_shot.prompts import Prompt
from losh.zero_shot.sam2 import load_sam2
from losh.zero_shot.tracking import track

if TYPE_CHECKING:
    from losh.inference.interface import Tracker

NEARLY = 0.9
"""A mask with this share of the highest confidence may start a lost track again."""


@dataclass(frozen=True)
class RefiningTracker:
    """A Tracker whose objects and scores are those of another, and whose masks are SAM 2's."""

    inner: Tracker
    params: ZeroShotParams
    device: torch.device

    def start(
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """See Tracker. An object that the inner model never sees stays empty."""
        sam, size = load_sam2(self.params, self.device), video.size
        rough: list[list[Rle | None]] = [[] for _ in sentences]
        scores: list[list[float]] = [[] for _ in sentences]
        for _, objects in self.inner.start(video, sentences):
            for i, found in enumerate(objects):
                rough[i].append(encode(found.mask(size)))
                scores[i].append(found.score)
        prompts = list(map(confident_prompts, rough, scores))
        tracked = iter(
            track(sam, video, [given for given in prompts if given], self.params.sam2_step)
        )
        masks = [next(tracked) if given else [None] * video.count for given in prompts]
        for t, frame in enumerate(video.frames()):
            yield frame, [FoundObject.of(s[t], m[t]) for s, m in zip(scores, masks, strict=True)]


def confident_prompts(masks: Sequence[Rle | None], scores: Sequence[float]) -> list[Prompt]:
    """Return the most confident of an object's masks, the best first.

    Confidence is the score times the mask's agreement with the frames beside it: a mask that jumps
    to another object for a moment often has a high score too (ours).
    """
    confidence = {}
    for t, mask in enumerate(masks):
        if mask:
            near = [other for other in masks[max(t - 1, 0) : t + 2] if other]
            overlaps = coco_mask.iou(near, [mask], [0])
            confidence[t] = scores[t] * float(np.sum(overlaps))
    order = sorted(confidence, key=lambda t: -confidence[t])
    return [
        Prompt(t, mask=masks[t]) for t in order if confidence[t] >= NEARLY * confidence[order[0]]
    ]
