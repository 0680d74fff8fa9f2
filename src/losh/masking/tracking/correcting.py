"""Correct tracks by a user's boxes and points in any frames (ours)."""

from collections.abc import Callable, Sequence
from itertools import islice

import numpy as np

from losh.core.media.masks import Rle, box_of, decode, mask_iou
from losh.masking.tracking.mending import APART, JOINED, Follow
from losh.networks.pretrained.prompts import Outline, Prompt

Masks = Sequence[Rle | None]
"""Of one object, in every frame."""
Apply = Callable[[Rle | None, Sequence[Prompt]], Rle | None]
"""Returns a mask after the prompts of its frame."""


def correct(
    masks: Masks,
    clicks: Sequence[Prompt],
    apply: Apply,
    follow: Follow,
    keys: Sequence[Prompt] = (),
) -> list[Rle | None]:
    """Return an object's masks after some prompts.

    A corrected mask is tracked to the next frame with prompts, so that corrections add up. It is
    also tracked halfway back to the previous such frame, and further until the tracks meet.

    Args:
        keys: from which the object was tracked. They start a lost track again.
    """
    given, masks, frames = masks, list(masks), sorted({click.frame for click in clicks})
    for before, t, after in zip([None, *frames], frames, [*frames[1:], None], strict=False):
        old, new = masks[t], apply(masks[t], [click for click in clicks if click.frame == t])
        if new == old == given[t]:
            continue
        onward = range(t, len(masks) if after is None else after + 1)
        back = range(t, -1 if before is None else before, -1)[: 1 if new == old else None]
        masks[t] = new
        if new is None:
            _erase(masks, old or given[t], onward[1:])
            _erase(masks, old, back[1:])
            continue
        if old and mask_iou(old, new) < APART:
            keys = ()  # they show the object that was turned down
        prompts = [Outline(t, mask=new), *(key for key in keys if key.frame != t)]
        for number, mask in islice(follow(prompts, onward), 1, None):
            masks[number] = mask
        for number, mask in islice(follow(prompts, back), 1, None):
            is_far = before is not None and number - before < t - number
            if is_far and (not mask or mask_iou(mask, masks[number]) > JOINED):
                break
            masks[number] = mask
    return masks


def _erase(masks: list[Rle | None], wrong: Rle | None, numbers: range) -> None:
    """Empty the frames in which the track stays on a wrong object, up to a gap or a jump."""
    for t in numbers:
        if not wrong or mask_iou(masks[t], wrong) < APART:
            break
        wrong, masks[t] = masks[t], None


def share_out(clicks: Sequence[Prompt], objects: Sequence[Masks]) -> list[list[Prompt]]:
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
