"""Correct tracks by a user's boxes and points in any frames (ours)."""

import math
from collections.abc import Callable, Iterator, Sequence
from itertools import islice, takewhile

import cv2
import numpy as np

from losh.core.media.masks import Rle, area, box_of, decode, encode_mask, mask_iou, union
from losh.video_tool.pretrained.prompts import Outline, Prompt
from losh.video_tool.tracking.clicks import MIN_REMAINDER
from losh.video_tool.tracking.thresholds import CONVERGED_IOU, DISJOINT_IOU
from losh.video_tool.tracking.track_repair import Retrack

Masks = Sequence[Rle | None]
"""Of one object, in every frame."""
Apply = Callable[[Rle | None, Sequence[Prompt]], Rle | None]
"""Returns a mask after the prompts of its frame."""


def correct(
    masks: Masks,
    clicks: Sequence[Prompt],
    apply: Apply,
    retrack: Retrack,
    keys: Sequence[Prompt] = (),
) -> list[Rle | None]:
    """Return an object's masks after some prompts; one that they satisfy changes nothing.

    Boxes and points that exclude come first. Then what each point adds is tracked by itself through
    all frames and joined to the masks, so that it neither replaces nor is lost with the rest.

    Args:
        keys: from which the object was tracked. They start a lost track again.
    """
    masks, points = _redrawn(masks, clicks, apply, retrack, keys), [c for c in clicks if c.point]
    for t in dict.fromkeys(point.frame for point in points if not point.exclude):
        old, own = masks[t], [point for point in points if point.frame == t]
        if all(_satisfies(old, point) for point in own):
            continue
        new = apply(old, own)
        for piece in _grown(old, new):
            track: dict[int, Rle | None] = {t: piece}
            for numbers in range(t, len(masks)), range(t, -1, -1):
                track |= islice(retrack([Outline(t, mask=piece)], numbers), 1, None)
            added = _redrawn([*map(track.get, range(len(masks)))], points, apply, retrack)
            least = MIN_REMAINDER * _beyond(piece, old)
            masks = [
                union([mask, more])
                if mask and more and _beyond(more, mask) > least
                else mask or more
                for mask, more in zip(masks, added, strict=True)
            ]
        masks[t] = new
    return masks


def _redrawn(
    given: Masks,
    clicks: Sequence[Prompt],
    apply: Apply,
    retrack: Retrack,
    keys: Sequence[Prompt] = (),
) -> list[Rle | None]:
    """Return the masks after the boxes and the points that exclude, in their order.

    A corrected mask is tracked both ways. Towards a frame that is settled already it goes halfway,
    and further until the tracks meet. Only what a point removes also leaves that frame.
    """
    masks, settled = list(given), {click.frame for click in clicks if click in keys}
    excluded: list[Prompt] = []

    def propagate(prompts: list[Prompt], numbers: range, kept: float | None) -> Iterator[int]:
        """Replace masks frame by frame. `kept`: the share that points have left of the first."""
        fixed = next((i for i, number in enumerate(numbers) if i and number in settled), math.inf)
        for i, (number, mask) in islice(enumerate(retrack(prompts, numbers)), 1, None):
            overlap = mask_iou(mask, masks[number])
            has_met = overlap > max(CONVERGED_IOU, (1 + (kept or 0)) / 2)
            is_barred = i >= fixed and (kept is None or overlap < DISJOINT_IOU)
            is_undone = any(not _satisfies(mask, one) for one in excluded if one.frame == number)
            if is_barred or is_undone or (2 * i > fixed and (has_met or not mask)):
                return
            masks[number] = mask
            yield number

    ahead: Iterator[int] = iter(())  # waits at the next prompt, which may replace the rest
    for t in dict.fromkeys(click.frame for click in clicks if click.exclude or not click.point):
        list(takewhile(t.__ne__, ahead))
        old, own = masks[t], [click for click in clicks if click.frame == t]
        outlines = [one for one in own if not one.point]
        outlines = [] if all(one in keys for one in outlines) else outlines
        points = [one for one in own if one.exclude or (one.point and _satisfies(old, one))]
        excluded += [one for one in points if one.exclude]
        if not outlines and all(_satisfies(old, one) for one in points):
            continue
        masks[t] = new = apply(old, [*outlines, *points])
        settled.add(t)
        onward, back = range(t, len(masks)), range(t, -1, -1)
        if new is None:
            list(ahead)
            shown = {c.frame for c in clicks if not c.exclude and _satisfies(masks[c.frame], c)}
            for numbers in onward, back:
                _erase(masks, old, numbers[1:], shown)
        elif new != old:
            if old and mask_iou(old, new) < DISJOINT_IOU:
                keys = ()  # they show the object that was turned down
            prompts = [Outline(t, mask=new), *(key for key in keys if key.frame != t)]
            kept = None if outlines else mask_iou(old, new)
            ahead = propagate(prompts, onward, kept)
            list(propagate(prompts, back, kept))
    list(ahead)
    return masks


def _erase(masks: list[Rle | None], wrong: Rle | None, numbers: range, shown: set[int]) -> None:
    """Empty the frames in which the track stays on a wrong object.

    It ends at a gap, at a jump, and where the user has `shown` the object.
    """
    for t in numbers:
        if not wrong or t in shown or mask_iou(masks[t], wrong) < DISJOINT_IOU:
            break
        wrong, masks[t] = masks[t], None


def _satisfies(mask: Rle | None, click: Prompt) -> bool:
    """Whether a mask has a point, or lacks one that excludes; of a box, whether there is a mask."""
    if not (mask and click.point):
        return bool(mask) != click.exclude
    return bool(decode(mask)[int(click.point[1]), int(click.point[0])]) != click.exclude


def _grown(old: Rle | None, new: Rle | None) -> list[Rle]:
    """Return the connected components of `new` that hold more than `old`."""
    if not new:
        return []
    labels = cv2.connectedComponents(decode(new).astype(np.uint8, order="C"))[1]
    added = labels[~decode(old)] if old else labels
    return [encode_mask(labels == label) for label in np.unique(added[added > 0])]


def _beyond(mask: Rle, other: Rle | None) -> float:
    """Return the share of a mask that lies outside another."""
    return (area(union([mask, other])) - area(other)) / area(mask) if other else 1.0


def assign_prompts(clicks: Sequence[Prompt], objects: Sequence[Masks]) -> list[list[Prompt]]:
    """Give each prompt to the nearest object, and one that excludes to all."""
    shares: list[list[Prompt]] = [[] for _ in objects]
    for click in clicks:
        nearest = np.argmin([_distance(click, masks[click.frame]) for masks in objects])
        for share in shares if click.exclude else [shares[nearest]]:
            share.append(click)
    return shares


def _distance(click: Prompt, mask: Rle | None) -> float:
    """Return the pixels between a prompt's centre and a mask."""
    if not mask:
        return float("inf")
    where = box_of(click.mask) if click.mask else click.box or click.point
    x, y = np.reshape(np.array(where), (-1, 2)).mean(0)
    rows, columns = decode(mask).nonzero()
    return float(np.hypot(columns - x, rows - y).min())
