"""Take what points have added or removed in one frame to the others, and leave the rest (ours).

SAM 2 draws a tracked object more coarsely than a detected one, and never twice in the same way. So
a new track does not replace the masks: it only shows where the changed part has gone.
"""

from collections.abc import Iterator
from itertools import islice, repeat

import cv2
import numpy as np

from losh.core.media.masks import Rle, area, decode, encode
from losh.video_tool.pretrained.prompts import Outline
from losh.video_tool.tracking.clicks import MIN_REMAINDER, SLIVER, rim_of, without_slivers
from losh.video_tool.tracking.track_repair import Retrack

EXCESS = 0.25
"""Share by which a piece may be larger than the part. A larger one holds something else too."""
MIN_OVERLAP = 0.2
"""Share of a piece on the part's last place from which it is that part, and no neighbour."""

Change = tuple[int, list[np.ndarray], Rle | None]
"""A frame, its pieces to add or remove, each bool [H, W], and the new track's mask there."""


def changes(
    masks: list[Rle | None],
    whole: Rle | None,
    part: Rle,
    adds: bool,
    numbers: range,
    retrack: Retrack,
) -> Iterator[Change]:
    """Yield the changes that a part brings to the frames after the first of `numbers`.

    Args:
        whole: the corrected object in the first frame; None if nothing is left of it.
        part: what was added to it, or removed.
    """

    def tracked(mask: Rle) -> Iterator[tuple[int, Rle | None]]:
        yield from islice(retrack([Outline(numbers[0], mask=mask, by_user=True)], numbers), 1, None)

    last, alone, least = decode(part), tracked(part), MIN_REMAINDER * area(part)
    depth = cv2.distanceTransform(np.pad(last, 1).astype(np.uint8, order="C"), cv2.DIST_L2, 3).max()
    radius = min(max(last.shape) // SLIVER, int(depth) // 2)  # the part itself may be thin
    nothing, size = np.zeros_like(last), area(part)
    for t, new in tracked(whole) if whole else zip(numbers[1:], repeat(None)):
        before, after = (decode(mask) if mask else nothing for mask in (masks[t], new))
        difference = after & ~before if adds else before & ~after
        pieces = pieces_of(without_slivers(difference, before if adds else after, radius))
        large = [piece for piece in pieces if piece.sum() > least]
        is_clear = new and len(large) == 1 and large[0].sum() < (1 + EXCESS) * size
        if whole == part:
            pieces = pieces if large or not (before & after).any() else []
        elif is_clear and (large[0] & last).sum() > MIN_OVERLAP * large[0].sum():
            pieces = large
        elif pieces:  # in doubt, which costs a second pass
            seen = next(mask for number, mask in alone if number == t)
            where = decode(seen) if seen else last if new else nothing
            pieces = [x for piece in pieces if (x := _on_part(piece, where, radius)).any()]
        if pieces:
            last = np.any(pieces, axis=0)
            size = size if is_clear else int(last.sum())
            yield t, [one if adds else one | rim_of(before, one, ()) for one in pieces], new


def _on_part(piece: np.ndarray, part: np.ndarray, radius: int) -> np.ndarray:
    """Return a piece if it is mostly a tracked part, and else only what it has of that part."""
    shared = piece & part
    if not shared.any():
        return shared
    excess = without_slivers(piece & ~part, part, radius)
    if excess.sum() < EXCESS * shared.sum():
        return piece
    return piece & ~excess & (shared.sum() > MIN_REMAINDER * min(piece.sum(), part.sum()))


def changed(mask: Rle | None, pieces: list[np.ndarray], adds: bool) -> Rle | None:
    """Return a mask with some pieces, bool [H, W], or without them."""
    part = np.any(pieces, axis=0)
    pixels = decode(mask) if mask else np.zeros_like(part)
    return encode(pixels | part if adds else pixels & ~part)


def pieces_of(pixels: np.ndarray) -> list[np.ndarray]:
    """Return the connected components of a mask, bool [H, W]."""
    count, labels = cv2.connectedComponents(pixels.astype(np.uint8, order="C"))
    return [labels == label for label in range(1, count)]
