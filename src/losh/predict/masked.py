"""A frame with its masks: one for each sentence, and one for each object of a plural."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np

from losh.core.media.masks import decode, encode_mask
from losh.core.media.resizing import resize_frame, resize_mask
from losh.predict.clips import Frame

Part = tuple[np.ndarray, float]
"""One object of a plural: its mask, bool [H, W], and its score."""


@dataclass(frozen=True)
class Instance:
    """One object in one frame."""

    sentence: int
    """The place of its sentence, from 0."""
    number: int
    """Its place among that sentence's objects, from 0."""
    track: int
    """Its id among all objects of the clip, from 1. It is the same in every frame."""
    mask: np.ndarray
    """bool [H, W], never empty."""
    score: float


@dataclass(frozen=True)
class MaskedFrame:
    """A frame with the masks of all sentences."""

    frame: Frame
    masks: np.ndarray
    """bool [N, H, W], one per sentence, at the frame's own size."""
    scores: np.ndarray
    """float32 [N]: the network's scores, 0 to 1. They are not calibrated: trained where every
    sentence has its object, they are high even where there is none.
    """
    streams: np.ndarray | None = None
    """bool [N, S, H, W] on request: the mask that each stream gives alone, the long one first. S is
    1 where the long one decides alone.
    """
    parts: Mapping[int, Sequence[Part]] = field(default_factory=dict)
    """The place of a sentence that means several objects -> all of them, shown or not."""

    @property
    def instances(self) -> list[Instance]:
        """The objects that the frame shows. Those of a sentence together are its mask."""
        every = (
            (place, number, *part)
            for place, whole in enumerate(zip(self.masks, self.scores, strict=True))
            for number, part in enumerate(self.parts.get(place, [whole]))
        )
        return [
            Instance(place, number, track, mask, float(score))
            for track, (place, number, mask, score) in enumerate(every, 1)
            if mask.any()
        ]

    def resized(self, size: tuple[int, int]) -> MaskedFrame:
        """Return the picture, the masks and the objects at another size, (H, W)."""
        if self.frame.image.shape[:2] == size:
            return self
        parts = {
            place: [(resize_mask(mask, size), score) for mask, score in some]
            for place, some in self.parts.items()
        }
        frame = replace(self.frame, image=resize_frame(self.frame.image, size))
        masks = np.stack([resize_mask(mask, size) for mask in self.masks])
        return replace(self, frame=frame, masks=masks, parts=parts)

    def codes(self) -> dict[str, Any]:
        """Return the masks as run lengths, for a row of the file of --rle."""
        objects = {
            str(place + 1): [{"mask": encode_mask(m), "score": round(s, 4)} for m, s in some]
            for place, some in self.parts.items()
        }
        return {"masks": [*map(encode_mask, self.masks)]} | (
            {"objects": objects} if objects else {}
        )

    @classmethod
    def of_codes(cls, frame: Frame, row: dict[str, Any], scores: Sequence[float]) -> MaskedFrame:
        """Return the frame that `codes` was called on."""
        parts = {
            int(number) - 1: [(decode(one["mask"]), one["score"]) for one in some]
            for number, some in row.get("objects", {}).items()
        }
        masks = np.stack([*map(decode, row["masks"])])
        return cls(frame, masks, np.array(scores, np.float32), parts=parts)
