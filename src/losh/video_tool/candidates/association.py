"""Association: the regions of key frames that show one object become one tracklet (ours).

`link` matches one detector's regions from key frame to key frame. Optical flow carries each object
there, and SAM 2 does where that leaves doubt. `merge_tracklets` joins those of the two detectors.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from math import dist

import numpy as np
from scipy.optimize import linear_sum_assignment

from losh.core.media.masks import Rle, decode, mask_iou, share_within
from losh.core.media.resizing import warp
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.outlines import WHOLE
from losh.video_tool.candidates.regions import NOISE, Region, downsampled_mask
from losh.video_tool.pretrained import detectors
from losh.video_tool.tracking.thresholds import (
    CERTAIN_MATCH_IOU,
    MATCH_SIMILARITY,
    MAX_AGE,
    MAX_DISTANCE,
    MIN_MATCH_IOU,
    MIN_WARPED_SHARE,
    PART_SHARE,
    REID_SIMILARITY,
    STATIC_IOU,
)
from losh.video_tool.words.noun_phrases import WORN_OR_CARRIED, head_noun

Tracklet = list[Region]
"""One object's regions, the fittest first."""
Follow = Callable[[Region, int], Rle | None]
"""Returns the mask of a region's object in a later key frame."""

MOST_PROPAGATED, LARGE = 4, 0.004
"""Most objects that SAM 2 follows to one key frame, and their least share of the frame. In a whole
frame it mistakes smaller figures for each other."""


@dataclass(eq=False)
class _Object:
    regions: list[Region]
    soft_mask: np.ndarray
    """float32 [h, w]: its last mask, as flow has carried it to the current key frame."""
    missed: int = 0

    @property
    def extent(self) -> float:
        """The sum of `soft_mask` where it was last seen."""
        return self.regions[-1].area * self.soft_mask.size

    @property
    def is_large(self) -> bool:
        return self.regions[-1].area > LARGE

    def similarity(self, region: Region) -> float:
        return max(region.similarity(one) for one in self.regions[-MAX_AGE:])


def link(
    regions: Sequence[Region], searched: Sequence[int], frames: KeyFrames, follow: Follow | None
) -> list[Tracklet]:
    """Group regions into objects; the fittest to start a track from comes first in each.

    Args:
        searched: the frames in which regions were looked for, in order.
        frames: all key frames, for their flow.
    """
    objects: list[_Object] = []
    is_cut = False  # since the last searched frame
    for t in sorted({*searched, *frames}):
        back = frames[t].back
        is_cut |= back is None
        live = [one for one in objects if one.missed < MAX_AGE]
        for one in live:
            one.soft_mask = (
                0 * one.soft_mask
                if back is None
                else warp(one.soft_mask, back[..., :2]) * (back[..., 2] < 0.5)
            )
            # What has left its place before a still picture is not on its way to another one.
            has_left = frames[t].has_rested and one.soft_mask.sum() < MIN_WARPED_SHARE * one.extent
            one.missed += MAX_AGE * bool(has_left)
        if t not in searched:
            continue
        new = {
            region: downsampled_mask(decode(region.mask)) for region in regions if region.frame == t
        }
        live = [one for one in live if one.missed < MAX_AGE]
        pairs = _pairs(t, new, live, None if is_cut else follow)
        gone = [one for one in objects if one not in pairs.values()]
        rest = [region for region in new if region not in pairs]
        pairs |= _matched({(r, o): _reidentification(r, o, is_cut) for r in rest for o in gone})
        is_cut = False
        for one in objects:
            one.missed += 1
        for region, soft_mask in new.items():
            if region not in pairs:
                objects.append(pairs.setdefault(region, _Object([], soft_mask)))
            pairs[region].regions.append(region)
            pairs[region].soft_mask, pairs[region].missed = soft_mask, 0
    groups = [sorted(one.regions, key=lambda region: -region.fitness) for one in objects]
    return [group for group in groups if not _is_fragment(group, groups)]


def _pairs(
    t: int, new: dict[Region, np.ndarray], live: list[_Object], follow: Follow | None
) -> dict[Region, _Object]:
    carried = {(r, one): _soft_iou(new[r], one.soft_mask) for r in new for one in live}
    pairs = _matched({key: iou * (iou > CERTAIN_MATCH_IOU) for key, iou in carried.items()})
    rest = [region for region in new if region not in pairs]
    open_ = [one for one in live if one not in pairs.values()]
    plausible = {
        (region, one): carried[region, one]
        for region in rest
        for one in open_
        if carried[region, one] > MIN_MATCH_IOU or one.similarity(region) > MATCH_SIMILARITY
    }
    doubtful = sorted(
        (one for one in open_ if one in {other for _, other in plausible} and one.is_large),
        key=lambda one: one.missed - max(region.visibility for region in one.regions),
    )
    followed = {
        one: follow(max(one.regions[-2:], key=lambda region: region.fitness), t)
        for one in doubtful[:MOST_PROPAGATED]
        if follow
    }
    gains = {}
    for (region, one), iou in plausible.items():
        evidence = max(iou, mask_iou(followed.get(one), region.mask))
        gains[region, one] = (evidence + iou) * one.similarity(region) * (evidence > MIN_MATCH_IOU)
    return pairs | _matched(gains)


def _matched(gains: dict[tuple[Region, _Object], float]) -> dict[Region, _Object]:
    """Pair regions and objects for the most gain; a doubtful region displaces no sure one."""
    regions, objects = ([*dict.fromkeys(key[i] for key in gains)] for i in (0, 1))
    table = np.zeros((len(regions), len(objects)))
    for (region, one), gain in gains.items():
        sureness = region.confidence * max(r.confidence for r in one.regions)
        weight = sureness / (1 + 0.2 * one.missed)
        table[regions.index(region), objects.index(one)] = gain * weight
    found = zip(*linear_sum_assignment(table, maximize=True), strict=True)
    return {regions[i]: objects[j] for i, j in found if table[i, j] > 0}


def _reidentification(region: Region, one: _Object, is_cut: bool) -> float:
    """Return the similarity of a lost object that may be back: after a cut, or near its place."""
    last = one.regions[-1]
    is_still = max(last.speed, region.speed) < NOISE
    is_in_place = is_still and mask_iou(last.mask, region.mask) > STATIC_IOU
    reach = MAX_DISTANCE * min(last.area, region.area) ** 0.5
    was_hidden = one.missed < MAX_AGE and dist(last.centre, region.centre) < reach
    similarity, may_be_back = one.similarity(region), is_cut or is_in_place or was_hidden
    return similarity * (similarity > REID_SIMILARITY and may_be_back)


def _is_fragment(group: Tracklet, groups: list[Tracklet]) -> bool:
    """Whether all regions are parts of objects of their class that are seen more often."""
    return all(
        any(
            whole.frame == part.frame
            and whole.label == part.label
            and share_within(part.mask, whole.mask) > PART_SHARE
            for other in groups
            if len(other) > len(group)
            for whole in other
        )
        for part in group
    )


def _soft_iou(soft_mask: np.ndarray, other: np.ndarray) -> float:
    return float(np.minimum(soft_mask, other).sum() / (np.maximum(soft_mask, other).sum() + 1e-6))


def merge_tracklets(
    classed: list[Tracklet], phrased: list[Tracklet]
) -> tuple[list[Tracklet], list[Tracklet]]:
    """Join the two detectors' tracklets that coincide in most of the frames which have both.

    Returns:
        The class detector's with the frames that they have gained, and the other phrased ones.
    """
    classed, own = list(classed), []
    for seen in phrased:
        same = [other for other in classed if _coincide(seen, other)]
        if not same:
            own.append(seen)
            continue
        first, *rest = sorted(same, key=len, reverse=True)
        regions = {one.frame: one for one in first}
        for other in rest:  # the phrase bridges a gap, unless both were seen side by side
            if regions.keys().isdisjoint(one.frame for one in other):
                regions |= {one.frame: one for one in other}
                classed.remove(other)
        for one in seen:
            label, confidence = first[0].label, min(one.confidence, first[0].confidence)
            regions.setdefault(one.frame, replace(one, label=label, confidence=confidence))
        classed[classed.index(first)] = [*regions.values()]
    return classed, own


def _coincide(phrased: Tracklet, classed: Tracklet) -> bool:
    same = [is_same_object(a, b) for a in phrased for b in classed if a.frame == b.frame]
    return any(same) and 2 * sum(same) >= len(same)


def is_same_object(region: Region, classed: Region) -> bool:
    """Whether a region shows the object of a classed one, and not just its clothes."""
    is_part = classed.label == "person" and head_noun(region.label) in WORN_OR_CARRIED
    limit = WHOLE if is_part else detectors.SAME
    return region.frame == classed.frame and mask_iou(region.mask, classed.mask) > limit


def suppress_duplicates(regions: list[Region]) -> list[Region]:
    """Keep the surest of regions that are nearly the same, with the others' labels as aliases."""
    kept: list[Region] = []
    for region in sorted(regions, key=lambda region: -region.confidence):
        for i, other in enumerate(kept):
            if other.frame == region.frame and mask_iou(other.mask, region.mask) >= detectors.SAME:
                if region.label not in (other.label, *dict(other.aliases)):
                    kept[i] = replace(
                        other, aliases=(*other.aliases, (region.label, region.confidence))
                    )
                break
        else:
            kept.append(region)
    return kept
