"""Apply a user's boxes and points to a mask in one frame, each to what the last one left (ours)."""

from collections.abc import Callable, Sequence
from functools import cache

import cv2
import numpy as np

from losh.core.media.masks import Rle, decode, encode
from losh.core.media.videos import Size
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.pretrained.sam2 import Encoded, Sam2
from losh.video_tool.tracking.outlining import outline

MIN_REMAINDER = 0.1
"""Share of a mask below which what an excluding point leaves of it is dropped too."""
LARGE_PART = 0.4
"""Share of a mask above which an excluding point takes a smaller reading, if there is one."""
SLIVER = 150
"""Two outlines of one object differ by slivers, with a radius of up to 1 / this of the frame."""
PLAUSIBLE = 0.5
"""Share of the best reading's confidence from which another may be what a point means."""

Readings = list[tuple[np.ndarray, float]]
"""The things under a point, bool [H, W], each with its confidence; the most confident first."""


def apply_clicks(
    sam: Sam2,
    image: np.ndarray,
    mask: Rle | None,
    clicks: Sequence[Prompt],
    encoded: Callable[[], Encoded] | None = None,
) -> Rle | None:
    """Return a mask after some prompts in its frame, uint8 [H, W, 3] RGB.

    The first box or mask replaces it, and further ones add to it. A point adds or removes the part
    around it and leaves the rest; where the mask satisfies it already, nothing changes. It keeps to
    the earlier points, except those that lie on its own part: there the newer one wins.

    Args:
        encoded: returns the frame's features, if the caller keeps them.
    """
    size = image.shape[0], image.shape[1]
    pixels = _pixels(mask, size)
    if outlines := [one.mask or outline(sam, image, one)[0] for one in clicks if not one.point]:
        pixels = np.any([_pixels(one, size) for one in outlines], axis=0)
    points = [one for one in clicks if one.point]
    encoded = encoded or cache(lambda: sam.encode(image))  # only a change of the mask needs it
    for i, click in enumerate(points):
        if pixels[_place(click)] == click.exclude:
            satisfied = [one for one in points[:i] if pixels[_place(one)] != one.exclude]
            readings = _readings(sam, encoded(), click)
            satisfied = [one for one in satisfied if not _overrides(click, one, readings)]
            change = _change(sam, encoded(), pixels, click, satisfied, readings)
            change = change | rim_of(pixels, change, satisfied) if click.exclude else change
            is_all = (
                click.exclude
                and not satisfied
                and change.sum() > (1 - MIN_REMAINDER) * pixels.sum()
            )
            pixels = pixels ^ (pixels if is_all else change)
    return encode(pixels)


def _readings(sam: Sam2, frame: Encoded, click: Prompt) -> Readings:
    assert click.point is not None
    found = sorted(sam.segment(frame, click.point, several=True), key=lambda one: -one[1])
    return [(decode(mask), confidence) for mask, confidence in found]


def _plausible(readings: Readings, click: Prompt) -> Readings:
    own = [one for one in readings if one[0][_place(click)]]
    return [one for one in own if one[1] >= PLAUSIBLE * own[0][1]]


def _overrides(click: Prompt, earlier: Prompt, readings: Readings) -> bool:
    """Whether a point says the opposite of an earlier one, and SAM 2 sees one thing under both."""
    shared = [mask[_place(earlier)] for mask, _ in _plausible(readings, click)]
    return click.exclude != earlier.exclude and bool(shared) and all(shared)


def _change(
    sam: Sam2,
    frame: Encoded,
    pixels: np.ndarray,
    click: Prompt,
    earlier: Sequence[Prompt],
    readings: Readings,
) -> np.ndarray:
    """Return the pixels that a point adds or removes: bool [H, W].

    They come from SAM 2's most confident mask that satisfies all points: of the corrected object,
    or else of the thing under the point. If there is none, they are a dot. Without a point that it
    must keep, SAM 2 often drops most of an object for a click on its head; see `LARGE_PART`.
    """
    changes = []
    if pixels.any():
        corrected = _pixels(sam.corrected(frame, pixels, [*earlier, click]), frame.size)
        # A sliver along the outline would lead from the part to others that SAM 2 draws anew.
        solid = without_slivers(corrected ^ pixels, corrected & pixels, max(frame.size) // SLIVER)
        changes.append(solid if solid[_place(click)] else corrected ^ pixels)
    is_unguided = all(one.exclude for one in (*earlier, click))
    changes += [mask for mask, _ in (_plausible(readings, click) if is_unguided else readings)]
    parts = [_component(change & (pixels == click.exclude), _place(click)) for change in changes]
    if parts := [x for x in parts if x.any() and not any(x[_place(one)] for one in earlier)]:
        if is_unguided and _is_too_much(parts[0], pixels, click):
            return min(parts[:2], key=np.count_nonzero)
        return parts[0]
    dot = np.zeros(frame.size, np.uint8)
    cv2.circle(dot, _place(click)[::-1], max(frame.size) // 100, 1, cv2.FILLED)
    return dot.view(bool) & (pixels == click.exclude)


def without_slivers(difference: np.ndarray, shared: np.ndarray, radius: int) -> np.ndarray:
    """Return the difference of two masks without what is thin and runs along what they share."""
    disc = cv2.getStructuringElement(cv2.MORPH_ELLIPSE, (2 * radius + 1,) * 2)
    thick = cv2.morphologyEx(difference.astype(np.uint8), cv2.MORPH_OPEN, disc)
    beside = cv2.dilate(shared.astype(np.uint8), disc, iterations=2)
    return difference & ((cv2.dilate(thick, disc) > 0) | (beside == 0))


def rim_of(pixels: np.ndarray, part: np.ndarray, kept: Sequence[Prompt]) -> np.ndarray:
    """Return the slivers that a removed part leaves of a mask; SAM 2 would fill them again."""
    side = 2 * (max(pixels.shape) // 200) + 1
    disc = cv2.getStructuringElement(cv2.MORPH_ELLIPSE, (side, side))
    thin = cv2.morphologyEx((pixels & ~part).astype(np.uint8), cv2.MORPH_TOPHAT, disc)
    rim = np.logical_and(thin, cv2.dilate(part.astype(np.uint8), disc, iterations=3))
    return rim & (not any(rim[_place(one)] for one in kept))


def _is_too_much(part: np.ndarray, pixels: np.ndarray, click: Prompt) -> bool:
    """Whether a part of a mask is large, and is not one of several separate objects."""
    most, touched = 1 - MIN_REMAINDER, _component(pixels, _place(click)).sum()
    is_separate = part.sum() > most * touched and touched < most * pixels.sum()
    return bool(part.sum() > LARGE_PART * pixels.sum() and not is_separate)


def _component(pixels: np.ndarray, place: tuple[int, int]) -> np.ndarray:
    """Return the connected component of a mask at a row and column; nothing if it is not there."""
    labels = cv2.connectedComponents(pixels.astype(np.uint8, order="C"))[1]
    return pixels & (labels == labels[place])


def _pixels(mask: Rle | None, size: Size) -> np.ndarray:
    return decode(mask) if mask else np.zeros(size, bool)


def _place(click: Prompt) -> tuple[int, int]:
    assert click.point is not None
    return int(click.point[1]), int(click.point[0])
