"""Correct tracks by a user's boxes and points in any frames (ours)."""

import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby, islice, pairwise, product, takewhile
from typing import NamedTuple

import cv2
import numpy as np

from losh.core.media.masks import (
    Rle,
    box_of,
    decode,
    encode,
    encode_mask,
    mask_iou,
    share_within,
    union,
)
from losh.video_tool.pretrained.prompts import Outline, Prompt
from losh.video_tool.tracking.spreading import changed, changes, pieces_of
from losh.video_tool.tracking.thresholds import CONVERGED_IOU, DISJOINT_IOU
from losh.video_tool.tracking.track_repair import Retrack

SAME_PART = 0.8
"""Share of a changed part from which the thing under a point is that part, not a piece of it."""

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

    Boxes come first. Then each point changes what the last one has left, so that the newest wins
    in its frame. The change spreads until a frame in which it would undo an earlier point.

    Args:
        keys: from which the object was tracked. They start a lost track again.
    """
    boxes = [click for click in clicks if not click.point]
    start = _redrawn(masks, boxes, apply, retrack, keys)
    masks = list(start)
    given: dict[int, list[_Given]] = defaultdict(list)
    for key in keys:
        if key.point and _satisfies(start[key.frame], key):
            given[key.frame].append(_Given(key, start[key.frame], is_first=True))
    newer = [_outlined(box, start[box.frame]) for box in boxes]
    for t, run in groupby(clicks, lambda click: click.frame if click.point else None):
        if t is None:
            del newer[: len([*run])]
            continue
        states = [masks[t]]
        for click in run:
            if click.exclude and any(x.frame == t and _covers(x.mask, click) for x in newer):
                continue
            states.append(_after_point(states[-1], start[t], click, given[t], apply))
            del states[states.index(states[-1]) + 1 :]  # what was taken back need not spread
        held = [*boxes, *(one.click for own in given.values() for one in own)]
        if is_plain := all(one.frame == t for one in held if one not in keys):
            del states[1:-1]  # nothing stops one change and lets another pass, so they go together
        for old, new in pairwise(states):
            masks[t] = new
            _spread(masks, t, old, held, newer, is_plain, retrack)
    return masks


class _Given(NamedTuple):
    """A point, and the part that it has added or removed."""

    click: Prompt
    part: Rle | None
    is_first: bool
    """The part is the whole object, which a point elsewhere on it only corrects."""
    is_reversal: bool = False
    """It has only taken back an earlier point, so it tells SAM 2 nothing."""


def _after_point(
    mask: Rle | None, start: Rle | None, click: Prompt, given: list[_Given], apply: Apply
) -> Rle | None:
    """Return a mask after a point, which joins those `given` in its frame.

    If it contradicts an earlier point, it takes back just what that one has changed.

    Args:
        start: the frame's mask before all points.
    """
    new, is_reversal = mask, False
    while not _satisfies(new, click):
        given[:] = [one for one in given if _satisfies(new, one.click)]
        against = [one for one in given[::-1] if one.part and one.click.exclude != click.exclude]
        part = _contradicted(new, start, click, against, apply)
        if part is None:
            against = [one for one in against if not one.is_reversal]
            aside = _added_elsewhere(new, start, click, against) if click.exclude else None
            guides = [x.click for x in given if not (x.is_reversal or _covers(aside, x.click))]
            proposed = _joined(apply(_beyond(new, aside), [*guides, click]), aside)
            part = next((one.part for one in against if not _satisfies(proposed, one.click)), None)
            if part is None:
                new, is_reversal = proposed, False
                break
        given[:] = [one for one in given if not _covers(part, one.click)]
        new = _beyond(new, part) if click.exclude else _joined(new, part)
        is_reversal = True
    part = _beyond(mask, new) if click.exclude else _beyond(new, mask)
    given.append(_Given(click, part, not mask, is_reversal))
    return new


def _added_elsewhere(
    mask: Rle | None, start: Rle | None, click: Prompt, against: Sequence[_Given]
) -> Rle | None:
    """Return what other points have added to a mask, which a point that excludes leaves alone.

    SAM 2 would take it for the object, and drop all the rest.
    """
    added = _beyond(mask, start) if _covers(start, click) else None
    for one in against:
        if not (one.is_first or _covers(one.part, click)):
            added = _joined(added, one.part)
    return _beyond(added, _beyond(added, mask))


def _contradicted(
    mask: Rle | None, start: Rle | None, click: Prompt, against: Sequence[_Given], apply: Apply
) -> Rle | None:
    """Return the part that earlier points have changed, if a point means it and not a piece of it.

    Args:
        against: the opposite points of its frame, the newest first.
    """
    under = [one for one in against if _covers(one.part, click)]
    if under and under[0].click.point == click.point:
        return under[0].part
    if any(one.is_first for one in under):
        return None
    parts = [one.part for one in under if one.part]
    # What has spread from other frames. Specks beside it are its own.
    if _covers(spread := _beyond(mask, start) if click.exclude else _beyond(start, mask), click):
        assert spread
        pixels = decode(spread)
        near = cv2.dilate(
            pixels.astype(np.uint8), np.ones((2 * (max(pixels.shape) // 200) + 1,) * 2)
        )
        parts += [encode_mask(x & pixels) for x in pieces_of(near) if _touches(x, click)]
    if not parts:
        return None
    # SAM 2 may see the part by itself, or only as what the mask lacks.
    thing = apply(None, [replace(click, exclude=False)])
    thing = thing if click.exclude else _joined(thing, apply(mask, [click]))
    return next((part for part in parts if thing and share_within(part, thing) > SAME_PART), None)


def _spread(
    masks: list[Rle | None],
    t: int,
    old: Rle | None,
    held: Sequence[Prompt],
    newer: Sequence[Prompt],
    is_plain: bool,
    retrack: Retrack,
) -> None:
    """Change the other frames as frame `t` was changed from `old`.

    Args:
        held: the prompts so far.
        newer: the outlines of boxes that were drawn later. Nothing is removed from them.
        is_plain: no other frame was corrected, so all hold the same track.
    """
    removed, added = _beyond(old, masks[t]), _beyond(masks[t], old)
    kept, ways = _beyond(old, removed), (range(t, len(masks)), range(t, -1, -1))
    held = [one for one in held if _satisfies(masks[one.frame], one)]
    steps: list[tuple[Rle | None, Rle, bool]] = []
    if removed and (kept or not is_plain):
        steps.append((kept, removed, False))
    elif removed:
        for numbers in ways:
            _erase(masks, old, numbers[1:], {one.frame for one in held if not one.exclude})
    for grown in _grown(kept, masks[t]) if added else ():
        steps.append((grown, _beyond(grown, old) or grown, True))
    for (whole, part, adds), numbers in product(steps, ways):
        points = [one for one in held if one.point and one.exclude == adds]
        barred = points if adds else [*points, *newer]
        for u, pieces, tracked in changes(masks, whole, part, adds, numbers, retrack):
            own = [one for one in barred if one.frame == u]
            if not (pieces := [x for x in pieces if not any(_touches(x, one) for one in own)]):
                break
            before, masks[u] = masks[u], changed(masks[u], pieces, adds)
            is_lost = not before if adds else mask_iou(masks[u], tracked) < DISJOINT_IOU
            if is_plain and is_lost:  # the old track lacks the object, and the new one has it
                masks[u] = _joined(masks[u], tracked)


def _redrawn(
    given: Masks,
    boxes: Sequence[Prompt],
    apply: Apply,
    retrack: Retrack,
    keys: Sequence[Prompt],
) -> list[Rle | None]:
    """Return the masks after the boxes, in their order.

    A new mask is tracked both ways. Towards a frame that is settled already it goes halfway, and
    further until the tracks meet.
    """
    masks, settled = list(given), {box.frame for box in boxes if box in keys}

    def propagate(prompts: list[Prompt], numbers: range) -> Iterator[int]:
        """Replace masks frame by frame."""
        fixed = next((i for i, number in enumerate(numbers) if i and number in settled), math.inf)
        for i, (number, mask) in islice(enumerate(retrack(prompts, numbers)), 1, None):
            has_met = mask_iou(mask, masks[number]) > CONVERGED_IOU
            if i >= fixed or (2 * i > fixed and (has_met or not mask)):
                return
            masks[number] = mask
            yield number

    ahead: Iterator[int] = iter(())  # waits at the next prompt, which may replace the rest
    for t in dict.fromkeys(box.frame for box in boxes):
        list(takewhile(t.__ne__, ahead))
        old, own = masks[t], [box for box in boxes if box.frame == t]
        if all(one in keys for one in own):
            continue
        masks[t] = new = apply(old, own)
        settled.add(t)
        onward, back = range(t, len(masks)), range(t, -1, -1)
        if new is None:
            list(ahead)
            shown = {box.frame for box in boxes if masks[box.frame]}
            for numbers in onward, back:
                _erase(masks, old, numbers[1:], shown)
        elif new != old:
            if old and mask_iou(old, new) < DISJOINT_IOU:
                keys = ()  # they show the object that was turned down
            prompts = [Outline(t, mask=new, by_user=True), *(k for k in keys if k.frame != t)]
            ahead = propagate(prompts, onward)
            list(propagate(prompts, back))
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


def _beyond(mask: Rle | None, other: Rle | None) -> Rle | None:
    """Return the part of a mask that lies outside another."""
    return encode(decode(mask) & ~decode(other)) if mask and other else mask


def _joined(mask: Rle | None, other: Rle | None) -> Rle | None:
    return union([mask, other]) if mask and other else mask or other


def _covers(mask: Rle | None, click: Prompt) -> bool:
    return _satisfies(mask, click) != click.exclude


def _touches(pixels: np.ndarray, prompt: Prompt) -> bool:
    """Whether a piece, bool [H, W], has a point, or lies mostly within a prompt's mask."""
    if prompt.point:
        return bool(pixels[int(prompt.point[1]), int(prompt.point[0])])
    return bool(prompt.mask and 2 * (pixels & decode(prompt.mask)).sum() > pixels.sum())


def _outlined(prompt: Prompt, mask: Rle | None) -> Prompt:
    """Return a box as the part of its frame's mask that lies in it."""
    if not (prompt.box and mask):
        return prompt
    (left, top, right, bottom), inside = map(round, prompt.box), np.zeros(mask["size"], bool)
    inside[top:bottom, left:right] = True
    return Prompt(prompt.frame, mask=encode(inside & decode(mask)))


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
