"""A frame with its masks: one for each sentence, and one for each object of a plural."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, NamedTuple

import cv2
import numpy as np

from losh.core.media.masks import Rle, decode, encode_mask
from losh.core.media.patches import Patch
from losh.core.media.resizing import resize_frame, resize_mask
from losh.video_tool.predict.clips import Frame

Part = tuple[Patch, float]
"""One object of a plural: its mask within its box, and its score."""
_ABSENT = Patch(np.s_[0:0, 0:0], np.zeros((0, 0), bool))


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


class Boxed(NamedTuple):
    """An `Instance` whose mask is kept within its box."""

    sentence: int
    number: int
    track: int
    patch: Patch
    score: float

    @property
    def bbox(self) -> tuple[int, int, int, int]:
        """Left, top, width and height in px."""
        rows, columns = self.patch.box
        return columns.start, rows.start, columns.stop - columns.start, rows.stop - rows.start


def decode_parts(codes: Sequence[tuple[Rle | None, float]], size: tuple[int, ...]) -> list[Part]:
    """Decode masks of any size, each with its score, for a frame of `size`; None is empty."""
    return [
        (_resized(Patch.decode(code), code["size"], size) if code else _ABSENT, score)
        for code, score in codes
    ]


def _cropped(mask: np.ndarray, top: int = 0, left: int = 0) -> Patch:
    """Return a mask, whose first pixel lies at `top` and `left`, within the box around it."""
    if not mask.any():
        return _ABSENT
    x, y, width, height = cv2.boundingRect(np.ascontiguousarray(mask, bool).view(np.uint8))
    box = np.s_[top + y : top + y + height, left + x : left + x + width]
    return Patch(box, np.asarray(mask[y : y + height, x : x + width], bool))


def _whole(patch: Patch, size: tuple[int, ...]) -> np.ndarray:
    mask = np.zeros(size, bool)
    mask[patch.box] = patch.pixels
    return mask


def _resized(patch: Patch, old: Sequence[int], new: Sequence[int]) -> Patch:
    """Do what `resize_mask` does to the whole frame."""
    if tuple(old) == tuple(new):
        return patch
    starts, places = [], []
    for span, before, after in zip(patch.box, old, new, strict=True):
        steps = np.arange(before, dtype=np.float32)[None]
        source = cv2.resize(steps, (after, 1), interpolation=cv2.INTER_NEAREST)[0].astype(int)
        start, stop = np.searchsorted(source, (span.start, span.stop)).tolist()
        starts.append(start)
        places.append(source[start:stop] - span.start)
    return _cropped(patch.pixels[np.ix_(*places)], *starts)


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
        size = self.masks.shape[1:]
        return [Instance(*one[:3], _whole(one.patch, size), one.score) for one in self.boxed]

    @cached_property
    def boxed(self) -> list[Boxed]:
        """The same without a whole frame for each, which suits a large frame with many objects."""
        every = (
            (place, number, *part)
            for place, (mask, score) in enumerate(zip(self.masks, self.scores, strict=True))
            for number, part in enumerate(self.parts.get(place) or [(_cropped(mask), float(score))])
        )
        return [
            Boxed(place, number, track, patch, score)
            for track, (place, number, patch, score) in enumerate(every, 1)
            if patch.pixels.size
        ]

    def overlaps(self) -> np.ndarray:
        """Count the pixels that two masks share: int [N, N], 0 on and above the diagonal."""
        shared = np.zeros((len(self.masks),) * 2, int)
        for place, patch in enumerate(map(_cropped, self.masks[1:]), 1):
            others = (mask[patch.box] for mask in self.masks[:place])
            shared[place, :place] = [np.count_nonzero(one & patch.pixels) for one in others]
        return shared

    @property
    def track_count(self) -> int:
        """The clip's highest track id."""
        return len(self.masks) + sum(len(some) - 1 for some in self.parts.values())

    def resized(self, size: tuple[int, int]) -> MaskedFrame:
        """Return the picture, the masks and the objects at another size, (H, W)."""
        if self.frame.image.shape[:2] == size:
            return self
        old = self.masks.shape[1:]
        parts = {
            place: [(_resized(one, old, size), score) for one, score in some]
            for place, some in self.parts.items()
        }
        frame = replace(self.frame, image=resize_frame(self.frame.image, size))
        masks = np.stack([resize_mask(mask, size) for mask in self.masks])
        return replace(self, frame=frame, masks=masks, parts=parts)

    def codes(self) -> dict[str, Any]:
        """Return the masks as run lengths, for a row of the file of --rle."""
        size = self.masks.shape[1:]
        objects = {
            str(place + 1): [{"mask": m.encode(size), "score": round(s, 4)} for m, s in some]
            for place, some in self.parts.items()
        }
        return {"masks": [*map(encode_mask, self.masks)]} | (
            {"objects": objects} if objects else {}
        )

    @classmethod
    def of_codes(cls, frame: Frame, row: dict[str, Any], scores: Sequence[float]) -> MaskedFrame:
        """Return the frame that `codes` was called on."""
        masks = np.stack([*map(decode, row["masks"])])
        parts = {
            int(number) - 1: decode_parts(
                [(one["mask"], one["score"]) for one in some], masks.shape[1:]
            )
            for number, some in row.get("objects", {}).items()
        }
        return cls(frame, masks, np.array(scores, np.float32), parts=parts)
