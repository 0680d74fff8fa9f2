"""Masks on their way from a GPU: eight pixels a byte, and many masks in one copy."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any

import cv2
import numpy as np

from losh.core.media.masks import Rle, encode_mask

if TYPE_CHECKING:  # scoring imports no torch
    from torch import Tensor

_GATHER = 0x8040201008040201 - 2**64
"""Eight bytes of 0 or 1, read as one int64 and multiplied by this, meet in the highest byte."""
_AT_ONCE = 2**21
"""Bytes that are encoded together. Masks of noise need some hundred times as many meanwhile."""


@dataclass(frozen=True)
class PackedMasks(Sequence[np.ndarray]):
    """P masks of one size. An item is bool [H, W]."""

    bits: np.ndarray
    """uint8 [P, H W // 8 + 1]: the pixels down the columns, as COCO runs, and then zeros."""
    size: tuple[int, int]

    def __len__(self) -> int:
        return len(self.bits)

    def __getitem__(self, index: Any) -> Any:
        height, width = self.size
        columns = np.unpackbits(self.bits[index], count=height * width).reshape(width, height)
        return cv2.transpose(columns).view(bool)

    @cached_property
    def codes(self) -> list[Rle]:
        """The `encode_mask` of each, found without unpacking them."""
        step = max(1, _AT_ONCE // self.bits.shape[1])
        parts = (self.bits[first : first + step] for first in range(0, len(self), step))
        texts = (text for part in parts for text in _counts(part, self.size[0] * self.size[1]))
        return [{"size": [*self.size], "counts": text} for text in texts]


Masks = np.ndarray | PackedMasks
"""bool [P, H, W], or the same packed."""


def encode_masks(masks: Masks) -> list[Rle]:
    """Encode each mask."""
    return masks.codes if isinstance(masks, PackedMasks) else [*map(encode_mask, masks)]


def fetch_masks(parts: "Iterable[Tensor]") -> Iterator[Masks]:
    """Yield each tensor, bool [P, H, W], on the host. Those of a GPU all come in one copy."""
    packed, sizes = [], []
    for masks in parts:
        if masks.is_cpu:
            yield masks.numpy()
        else:
            packed.append(pack(masks))
            sizes.append((masks.shape[1], masks.shape[2]))
    if packed:
        import torch

        host = torch.cat([x.flatten() for x in packed]).cpu().split([x.numel() for x in packed])
        for bits, part, size in zip(host, packed, sizes, strict=True):
            yield PackedMasks(bits.view(part.shape).numpy(), size)


def pack(masks: "Tensor") -> "Tensor":
    """Make `PackedMasks.bits` of masks, bool [P, H, W], on their device."""
    import torch

    count, height, width = masks.shape
    pixels = masks.new_zeros(count, (height * width // 8 + 1) * 8)
    pixels[:, : height * width].view(count, width, height).copy_(masks.transpose(1, 2))
    return (pixels.view(torch.int64) * _GATHER >> 56 & 255).to(torch.uint8)


def _counts(bits: np.ndarray, pixels: int) -> list[str]:
    """Return COCO's text of each row of bits; `runs_of` describes it.

    pycocotools would read every pixel, and hold Python's lock, which the GPU's thread needs.
    """
    before = bits >> 1
    before[:, 1:] |= bits[:, :-1] << 7
    edges = bits ^ before
    edges[:, -1] |= 128 >> pixels % 8  # the last run ends with the mask
    places = np.flatnonzero(edges != 0)
    inner = np.flatnonzero(np.unpackbits(edges.ravel()[places]).view(bool))
    rows, ends = np.divmod(places[inner >> 3] * 8 + (inner & 7), bits.shape[1] * 8)
    firsts = np.searchsorted(rows, np.arange(len(bits)))
    runs = np.diff(ends, prepend=0)
    runs[firsts] = ends[firsts]
    numbers = runs - np.roll(runs, 2) * (np.arange(len(runs)) - firsts[rows] > 2)
    lengths = np.searchsorted(16 << 5 * np.arange(7), numbers ^ numbers >> 63, "right") + 1
    starts = np.cumsum(lengths) - lengths
    shifts = 5 * (np.arange(lengths.sum()) - np.repeat(starts, lengths))
    letters = (np.repeat(numbers, lengths) >> shifts & 31).astype(np.uint8) + (48 + 32)
    letters[starts + lengths - 1] -= 32
    return [part.tobytes().decode() for part in np.split(letters, starts[firsts[1:]])]
