"""Keep the objects of the key frames apart, and note which of them touch (ours)."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import permutations

import cv2
import numpy as np

from losh.core.media.masks import (
    Rle,
    area,
    box_iou,
    box_within,
    decode,
    encode,
    encode_mask,
    share_within,
    union,
)
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.regions import Region, region_of
from losh.video_tool.tracking.image_operations import fill_holes
from losh.video_tool.tracking.thresholds import PART_SHARE

SURE = 0.9
"""The confidence in any key frame from which an object takes pixels from another."""
WORN = {"backpack", "handbag", "tie", "baseball glove"}
"""Classes that count as a part of their wearer."""
TOUCHING = 0.03
"""Share of an object's outline from which another is its neighbour."""
ENCLOSED = 0.9
"""Share of a mask within another's outer outline from which it is enclosed."""


def resolve_overlaps(objects: Sequence[Sequence[Region]], frames: KeyFrames) -> list[list[Region]]:
    """Return each object's regions with `neighbours`, `distractors` and `purity`, fittest first.

    Where SAM 2 has joined two objects of a class, the larger mask gives up the smaller.
    """
    others: dict[Region, list[Region]] = {region: [] for seen in objects for region in seen}
    for first, second in permutations(objects, 2):
        met = [(one, other) for one in first for other in second if one.frame == other.frame]
        is_sure = max(region.confidence for region in second) >= SURE
        if is_sure and not all(_is_part(*pair) or _is_part(*pair[::-1]) for pair in met):
            for one, other in met:
                others[one] += [other] if _may_spread(one, other) else []
    own = {region: _own_part(region, near, frames) for region, near in others.items()}

    def measured(region: Region) -> Region:
        one, near = own[region], [own[other] for other in others[region]]
        fill = box_iou(one.detected, one.box) if one.detected else 1.0
        shared = share_within(region.mask, union([o.mask for o in near])) if near else 0.0
        return replace(one, purity=fill * (1 - shared) ** 2, neighbours=_touching(one, near))

    kept = [sorted(map(measured, seen), key=lambda region: -region.fitness) for seen in objects]
    return [[replace(seen[0], distractors=_distractors(seen, kept)), *seen[1:]] for seen in kept]


def _distractors(seen: list[Region], objects: list[list[Region]]) -> tuple[tuple[int, Rle], ...]:
    """Return the regions of the objects of its class that some frame shows beside it."""
    return tuple(
        (region.frame - seen[0].frame, region.mask)
        for other in objects
        if other[0].label == seen[0].label
        if any(a.frame == b.frame and not box_iou(a.box, b.box) for a in seen for b in other)
        for region in other
    )


def _may_spread(one: Region, other: Region) -> bool:
    """Whether a mask tends to take the other: a person's does any, others their class's."""
    labels = one.label, other.label
    return WORN.isdisjoint(labels) and ("person" in labels or one.label == other.label)


def _is_part(one: Region, whole: Region) -> bool:
    """Whether a region lies within another, and the detector's boxes do not say otherwise."""
    inner, outer = one.detected or one.box, whole.detected or whole.box
    is_inside = share_within(one.mask, whole.mask) > PART_SHARE and one.area < whole.area
    is_boxed = box_within(inner, outer) > 0.9
    return is_inside and is_boxed and one.label == whole.label


def _own_part(one: Region, others: Sequence[Region], frames: KeyFrames) -> Region:
    smaller = [
        other.mask
        for other in others
        if other.label == one.label and other.area < one.area
        if share_within(other.mask, one.mask) > 0.5
    ]
    rest = smaller and encode(decode(one.mask) & ~decode(union(smaller)))
    if not rest or area(rest) < area(one.mask) / 4:
        return one
    part = region_of(one.frame, frames[one.frame], rest, one.confidence, one.label)
    return replace(part, detected=one.detected, quality=one.quality, aliases=one.aliases)


def _touching(one: Region, others: Sequence[Region]) -> tuple[Rle, ...]:
    """Return the masks of those that touch a region, without its pixels unless they are smaller.

    What it encloses is no neighbour: a driver behind the glass is part of the car's mask.
    """
    if not others:
        return ()
    pixels = decode(one.mask)
    solid = encode_mask(fill_holes(pixels))
    others = [o for o in others if o.label == one.label or share_within(o.mask, solid) < ENCLOSED]
    width = 2 * (max(pixels.shape) // 200) + 3
    grown = cv2.dilate(pixels.astype(np.uint8, order="C"), np.ones((width, width), np.uint8))
    rim, contacts = encode(grown.view(bool) & ~pixels), []
    for other in others:
        if rim and (contact := share_within(rim, other.mask)) > TOUCHING:
            is_clear = other.area < one.area and share_within(other.mask, one.mask) < PART_SHARE
            if mask := other.mask if is_clear else encode(decode(other.mask) & ~pixels):
                contacts.append((contact, mask))
    return tuple(mask for _, mask in sorted(contacts, key=lambda pair: -pair[0]))
