"""Make the tracks of a plural into instances: each object in one track, and in no other (ours)."""

from collections.abc import Collection, Sequence
from itertools import combinations, groupby, product

from losh.core.media.masks import Rle, mask_iou
from losh.video_tool.tracking.thresholds import SAME_OBJECT_IOU


def instances(
    tracks: Sequence[Sequence[Rle | None]], detected_in: Sequence[Collection[int]]
) -> list[list[Rle | None]]:
    """Return the tracks without the stretches in which one has taken another's object.

    Two tracks that were both detected on one object are joined in the first; the second is emptied.
    Two that were detected side by side stay two.

    Args:
        tracks: each object's mask in every frame.
        detected_in: the frames in which each object was detected.
    """
    kept = [list(track) for track in tracks]
    for i, j in combinations(range(len(kept)), 2):
        first, second = kept[i], kept[j]
        for one, other in product(stretches_of(first), stretches_of(second)):
            same = sum(
                bool(first[t]) and mask_iou(first[t], second[t]) > SAME_OBJECT_IOU
                for t in {*one} & {*other}
            )
            if 2 * same <= min(len(one), len(other)):
                continue
            is_first_own = any(t in one for t in detected_in[i])
            is_second_own = any(t in other for t in detected_in[j])
            if not (is_first_own and is_second_own):
                loser, frames = (first, one) if is_second_own else (second, other)
                loser[frames.start : frames.stop] = [None] * len(frames)
            elif all(
                first[t] and mask_iou(first[t], second[t]) > SAME_OBJECT_IOU
                for t in {*detected_in[i]} & {*detected_in[j]}
            ):
                first[:] = [mask or more for mask, more in zip(first, second, strict=True)]
                second[:] = [None] * len(second)
    return kept


def stretches_of(track: Sequence[Rle | None]) -> list[range]:
    """Return the runs of frames in which a track has a mask."""
    runs = groupby(range(len(track)), lambda t: bool(track[t]))
    return [range(ts[0], ts[-1] + 1) for ts in ([*run] for is_seen, run in runs if is_seen)]
