"""Repair a track from the key frames in which its object was detected (ours)."""

from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile

from losh.core.media.masks import Rle, mask_iou
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking.thresholds import CONVERGED_IOU, DISJOINT_IOU

Retrack = Callable[[Sequence[Prompt], range], Iterator[tuple[int, Rle | None]]]
"""Tracks one object from its first prompt through some frames; yields their numbers and masks."""


def repair_track(
    masks: Sequence[Rle | None], prompts: Sequence[Prompt], retrack: Retrack
) -> list[Rle | None]:
    """Return an object's masks without late returns and jumps to other objects.

    A lost track starts again only at a prompt, so the object is tracked from there into the gap.
    Where track and prompt show different objects, either may have taken a distractor. The prompt
    wins only if tracking back from it meets the track.

    Args:
        masks: of every frame, tracked both ways from the first prompt.
    """
    repaired, start = list(masks), prompts[0].frame
    for direction, end in (1, len(masks)), (-1, -1):
        ahead = [prompt for prompt in prompts if direction * (prompt.frame - start) > 0]
        ahead.sort(key=lambda prompt: direction * prompt.frame)
        for i, prompt in enumerate(ahead):
            back = range(prompt.frame, (ahead[i - 1].frame if i else start) - direction, -direction)
            better: dict[int, Rle | None] = {}
            if not prompt.mask or mask_iou(repaired[prompt.frame], prompt.mask) < DISJOINT_IOU:
                retraced, has_met = _until_met(retrack([prompt], back), repaired)
                if has_met:
                    onward = range(prompt.frame, end, direction)
                    better = retraced | _until_met(retrack(ahead[i:], onward), repaired)[0]
            elif gap := len(list(takewhile(lambda t: repaired[t] is None, back[1:]))):
                better = dict(takewhile(lambda one: one[1], retrack([prompt], back[: gap + 1])))
            for t, mask in better.items():
                repaired[t] = mask
    return repaired


def _until_met(
    track: Iterator[tuple[int, Rle | None]], masks: Sequence[Rle | None]
) -> tuple[dict[int, Rle | None], bool]:
    """Return a track's masks before it meets `masks`, and whether it does."""
    found: dict[int, Rle | None] = {}
    for t, mask in track:
        if mask and mask_iou(mask, masks[t]) > CONVERGED_IOU:
            return found, True
        found[t] = mask
    return found, False
