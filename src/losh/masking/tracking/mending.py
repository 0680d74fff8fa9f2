"""Mend a track from the key frames in which its object was recognised (ours)."""

from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile

from losh.core.media.masks import Rle, box_iou, box_of, mask_iou, share_within
from losh.networks.pretrained.prompts import Outline, Prompt, Sighting

Follow = Callable[[Sequence[Prompt], range], Iterator[tuple[int, Rle | None]]]
"""Tracks one object from its first prompt through some frames; yields their numbers and masks."""

APART, JOINED = 0.1, 0.7
"""IoU below which two masks show different objects, and above which two tracks have met."""
FILLED = 0.9
"""IoU of boxes from which a mask has all the parts of an object."""


def mend(
    masks: Sequence[Rle | None], prompts: Sequence[Prompt], follow: Follow
) -> list[Rle | None]:
    """Return an object's masks without late returns and jumps to other objects.

    A lost track starts again only at a prompt, so the object is tracked from there into the gap.
    Where track and prompt show different objects, either may have taken a look-alike. The prompt
    wins only if tracking back from it meets the track.

    Args:
        masks: of every frame, tracked both ways from the first prompt.
    """
    mended, start = list(masks), prompts[0].frame
    for way, end in (1, len(masks)), (-1, -1):
        ahead = [prompt for prompt in prompts if way * (prompt.frame - start) > 0]
        ahead.sort(key=lambda prompt: way * prompt.frame)
        for i, prompt in enumerate(ahead):
            back = range(prompt.frame, (ahead[i - 1].frame if i else start) - way, -way)
            better: dict[int, Rle | None] = {}
            if not prompt.mask or mask_iou(mended[prompt.frame], prompt.mask) < APART:
                retraced, has_met = _until_met(follow([prompt], back), mended)
                if has_met:
                    onward = range(prompt.frame, end, way)
                    better = retraced | _until_met(follow(ahead[i:], onward), mended)[0]
            elif gap := len(list(takewhile(lambda t: mended[t] is None, back[1:]))):
                better = dict(takewhile(lambda one: one[1], follow([prompt], back[: gap + 1])))
            for t, mask in better.items():
                mended[t] = mask
    return mended


def complete(
    masks: Sequence[Rle | None],
    prompts: Sequence[Prompt],
    follow: Follow,
    outline: Callable[[Prompt], Rle | None],
) -> list[Rle | None]:
    """Return an object's masks with the parts that were hidden where its track began.

    SAM 2 never adds such a part. Where a detection shows one, the object is outlined there and
    tracked both ways, until the old track has all of it.
    """
    completed = list(masks)
    for prompt in prompts:
        part, t = completed[prompt.frame], prompt.frame
        box = isinstance(prompt, Sighting) and prompt.detected
        if not (part and box) or box_iou(box_of(part), box) > JOINED:
            continue
        if not _lacks(part, prompt.mask) or not _lacks(part, whole := outline(prompt)):
            continue
        if whole and box_iou(box_of(whole), box) > FILLED:
            for numbers in range(t, len(masks)), range(t, -1, -1):
                for n, mask in follow([Outline(t, mask=whole), *prompts], numbers):
                    if n != t and not _lacks(completed[n], mask):
                        break
                    completed[n] = mask
    return completed


def _lacks(part: Rle | None, whole: Rle | None) -> bool:
    """Whether a mask lies within another that reaches further."""
    if not (part and whole):
        return False
    return share_within(part, whole) > JOINED and box_iou(box_of(part), box_of(whole)) < FILLED


def _until_met(
    track: Iterator[tuple[int, Rle | None]], masks: Sequence[Rle | None]
) -> tuple[dict[int, Rle | None], bool]:
    """Return a track's masks before it meets `masks`, and whether it does."""
    found: dict[int, Rle | None] = {}
    for t, mask in track:
        if mask and mask_iou(mask, masks[t]) > JOINED:
            return found, True
        found[t] = mask
    return found, False
