"""End the tracks of a plural where no detection of their kind supports them (ours).

SAM 2 tracks whatever it was left on. So a track that has drifted from a passing person to a parked
bicycle stays there, and so does one that began on a false detection.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import groupby, takewhile

import numpy as np

from losh.core.media.masks import Rle, area, box_iou, box_of, decode, mask_iou
from losh.video_tool.pretrained.detectors import Detection
from losh.video_tool.tracking.thresholds import (
    DISJOINT_IOU,
    MAX_AGE,
    MIN_VISIBLE_SHARE,
    SAME_OBJECT_IOU,
    SURE_DETECTION,
)


def terminate_unsupported(
    track: Sequence[Rle | None],
    detections: Mapping[int, Sequence[Detection]],
    labels: Collection[str],
    usual_area: float,
) -> list[Rle | None]:
    """Return a track without the stretches in which `MAX_AGE` key frames in a row contradict it.

    Key frames without a verdict neither count nor interrupt a stretch. If that many contradict it
    in all, and fewer support it, shorter stretches go too: passers-by cover a parked bicycle.

    Args:
        track: the object's mask in every frame.
        detections: all of the class detector's, by key frame.
        labels: the classes that count as its kind.
        usual_area: its pixels where it was detected.
    """
    keys, kept = sorted(detections), list(track)
    verdicts = {t: _is_supported(track[t], detections[t], labels, usual_area) for t in keys}
    pro, contra = (sum(verdict is x for verdict in verdicts.values()) for x in (True, False))
    least = 1 if contra >= max(MAX_AGE, pro + 1) else MAX_AGE
    for is_supported, run in groupby((t for t in keys if verdicts[t] is not None), verdicts.get):
        if not is_supported and len(against := list(run)) >= least:
            before = max((t for t in keys if t < against[0]), default=-1)
            after = min((t for t in keys if t > against[-1]), default=len(track))
            first = _edge(track, range(against[0], before, -1))
            last = _edge(track, range(against[-1], after))
            kept[first : last + 1] = [None] * (last + 1 - first)
    return kept


def _is_supported(
    mask: Rle | None, detections: Sequence[Detection], labels: Collection[str], usual_area: float
) -> bool | None:
    """Whether a key frame shows the kind under a mask; None if the detector may have missed it."""
    if not mask:
        return None
    box, pixels = box_of(mask), decode(mask).nonzero()
    # A far larger box, such as a bus's behind a person, says nothing about the mask.
    near = [one for one in detections if box_iou(one.box, box) > DISJOINT_IOU]
    own = _median_score(pixels, [one for one in detections if one.label in labels])
    other = _median_score(pixels, [one for one in near if one.label not in labels])
    # The detector rarely doubts a true person. It often doubts a chair under a sure person.
    if own >= SURE_DETECTION or own > (other if "person" in labels else 0):
        return True
    is_small_or_occluded = area(mask) < MIN_VISIBLE_SHARE * usual_area
    return None if is_small_or_occluded and (own or not other) else False


def _median_score(pixels: tuple[np.ndarray, ...], detections: Sequence[Detection]) -> float:
    """Return the median, over rows and columns of pixels, of the best score of a box on each."""
    (y, x), scores = pixels, np.zeros(len(pixels[0]))
    for one in detections:
        left, top, right, bottom = one.box
        is_inside = (left <= x + 1) & (x <= right) & (top <= y + 1) & (y <= bottom)
        scores = np.maximum(scores, one.score * is_inside)
    return float(np.median(scores))


def _edge(track: Sequence[Rle | None], numbers: range) -> int:
    """Return the last wrong frame on the way from a contradicted key frame to the next key frame.

    That is halfway, or further while the mask stays where it was wrong.
    """
    wrong, half = track[numbers[0]], (len(numbers) + 1) // 2
    stays = takewhile(lambda t: mask_iou(track[t], wrong) > SAME_OBJECT_IOU, numbers[half:])
    return [*numbers[:half], *stays][-1]
