"""The short text says what: regions of key frames that may show an expression's subject."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import cache
from itertools import product

import numpy as np
import torch
from torchvision.ops import box_iou

from losh.candidates.close_ups import outline_close_ups
from losh.candidates.key_frames import KeyFrames
from losh.candidates.regions import Region, link, region_of
from losh.media.masks import Box, Rle, area, box_of, decode, encode_mask, mask_iou, union
from losh.params import ZeroShotParams
from losh.pretrained.detectors import SAME, Detection, load_class_detector, load_phrase_detector
from losh.pretrained.sam2 import Encoded, load_sam2
from losh.runtime.progress import Progress
from losh.short_text.wording import class_of

SURE_CLASS, SURE_PHRASE = 0.8, 0.1
"""Scores from which each detector is believed. OWL-ViT's are low even where it is right."""
UNNAMED = 0.1
"""Confidence in a region that no detector takes for the subject."""
GRID = 7
"""Points along each side of a frame that prompt class-free regions."""


class Proposer:
    """Proposes regions in one video. No frame or box goes through a network twice."""

    def __init__(self, frames: KeyFrames, params: ZeroShotParams, device: torch.device) -> None:
        self.frames, self.params, self.device = frames, params, device
        self.sam = load_sam2(params, device)
        self.encoded: dict[int, Encoded] = {}
        self.outlines: dict[tuple[int, Box], Rle | None] = {}
        self.detected: dict[int, list[Detection]] = {}

    def propose(self, subjects: Collection[str]) -> dict[str, list[list[Region]]]:
        """Return the regions of each subject's objects, from the cheapest sure source.

        The sources are the class detector, the phrase detector, and SAM 2 without a class.
        """
        classes, objects = self.detect(), {}
        for subject in subjects:
            named = _labelled(self.detected, class_of(subject, classes))
            if _highest(named) >= SURE_CLASS:
                objects[subject] = link(_distinct(self._regions(named)), list(named))
        unknown = sorted(set(subjects) - set(objects))
        phrased = self._detect_phrases(unknown)
        class_free = cache(self._without_class)
        for subject in unknown:
            named, searched = _labelled(phrased, subject), list(phrased)
            sure = max(_highest(named), SURE_PHRASE)
            regions = self._regions({t: _merge(named[t], self.detected[t], sure) for t in searched})
            if _highest(named) < SURE_PHRASE:
                regions += class_free(searched[len(searched) // 2])
            objects[subject] = link(_distinct(regions), searched)
        return objects

    def detect(self) -> list[str]:
        """Fill `detected` by the class detector, once; return the names of its classes."""
        detector = load_class_detector(self.params.class_detector, self.device)
        new = [(t, frame) for t, frame in self.frames.items() if t not in self.detected]
        for t, frame in Progress(new, "detect", unit="frame", leave=False) if new else ():
            self.detected[t] = detector.detect(
                frame.image, self.params.threshold, side=self.params.detection_side
            )
        return list(detector.classes.values())

    def classed(self, named: Collection[str] = ()) -> list[Region]:
        """Return the most prominent regions of any class, and those of the named classes."""
        self.detect()
        groups = [self.detected, *(_labelled(self.detected, name) for name in sorted(named))]
        return _distinct([region for group in groups for region in self._regions(group)])

    def _detect_phrases(self, phrases: Sequence[str]) -> dict[int, list[Detection]]:
        """Search every second key frame: this detector costs twice as much."""
        if not phrases:
            return {}
        detector = load_phrase_detector(self.params.phrase_detector, self.device)
        numbers = list(self.frames)[:: 2 if len(self.frames) > 3 else 1]
        return {
            t: detector.detect(self.frames[t].image, phrases, UNNAMED * SURE_PHRASE)
            for t in Progress(numbers, "detect by name", unit="frame", leave=False)
        }

    def _regions(self, detected: dict[int, list[Detection]]) -> list[Region]:
        kept = [(t, one) for t, found in detected.items() for one in self._prominent(found)]
        self._outline_all([(t, found.box) for t, found in kept])
        return [
            region_of(
                t,
                self.frames[t],
                self._without_people(t, found.box, mask),
                found.score,
                found.label,
            )
            for t, found in kept
            if (mask := self.outlines[t, found.box])
        ]

    def _prominent(self, detections: list[Detection]) -> list[Detection]:
        ranked = sorted(detections, key=_prominence)[::-1][: self.params.max_objects]
        least = self.params.least_prominence * max(map(_prominence, ranked), default=0)
        return [one for one in ranked if _prominence(one) >= least]

    def _encode(self, t: int) -> Encoded:
        if t not in self.encoded:
            self.encoded[t] = self.sam.encode(self.frames[t].image)
        return self.encoded[t]

    def _outline_all(self, boxes: list[tuple[int, Box]]) -> None:
        """Add the masks of boxes, each with its frame's number, to `outlines`."""
        new = [key for key in boxes if key not in self.outlines]
        if self.params.close_ups:
            masks = outline_close_ups(self.sam, [(self.frames[t].image, box) for t, box in new])
        else:
            masks = (self._outline(t, box) for t, box in new)
        if new:
            shown = Progress(masks, "outline", len(new), unit="box", leave=False)
            self.outlines.update(zip(new, shown, strict=True))

    def _outline(self, t: int, box: Box) -> Rle | None:
        """Return the mask of a box: of SAM 2's readings, a sure one that fills it.

        Readings that mostly agree with that one are added: each tends to miss another limb.
        """
        masks = self.sam.segment(self._encode(t), box, several=True)
        if not masks:
            return None
        merits = [quality + _overlap(box, box_of(mask)) for mask, quality in masks]
        best = masks[np.argmax(merits)][0]
        return union([mask for mask, _ in masks if mask_iou(mask, best) > SAME])

    def _without_people(self, t: int, box: Box, mask: Rle) -> Rle:
        """Take riders out of a thing's mask. What lies mostly on a person, such as a bag, stays."""
        people = {one.box: one.score for one in self.detected[t] if one.label == "person"}
        if box in people:
            return mask
        rest = decode(mask)
        near = [(t, one) for one in people if people[one] >= SURE_CLASS and _overlap(box, one)]
        self._outline_all(near)
        for key in near:
            if rider := self.outlines[key]:
                rest &= ~decode(rider)
        return encode_mask(rest) if rest.sum() > area(mask) / 2 else mask

    def _without_class(self, t: int) -> list[Region]:
        """Return the regions under a grid of points, but for those that span the frame."""
        height, width = self._encode(t).size
        regions = []
        for x, y in product(np.linspace(0, 1, GRID + 2)[1:-1].tolist(), repeat=2):
            point = x * width, y * height
            for mask, quality in self.sam.segment(self._encode(t), point, several=True):
                left, _, right, _ = box_of(mask)
                if quality > 0.7 and right - left < 0.9 * width:
                    regions.append(region_of(t, self.frames[t], mask, UNNAMED * quality))
        return regions


def _labelled(
    detected: dict[int, list[Detection]], label: str | None
) -> dict[int, list[Detection]]:
    return {t: [one for one in found if one.label == label] for t, found in detected.items()}


def _highest(detected: dict[int, list[Detection]]) -> float:
    return max((one.score for found in detected.values() for one in found), default=0.0)


def _prominence(found: Detection) -> float:
    left, top, right, bottom = found.box
    return found.score**4 * (right - left) * (bottom - top)


def _overlap(box: Box, other: Box) -> float:
    return float(box_iou(torch.tensor([box]), torch.tensor([other])))


def _merge(phrased: list[Detection], classed: list[Detection], sure: float) -> list[Detection]:
    """Return the boxes of a phrase, with scores as shares of `sure`, and the sure ones of classes.

    Where both detectors see an object, the class detector's box is kept, which all subjects share.
    """
    classed = [one for one in classed if one.score >= SURE_CLASS]
    merged = {one.box: replace(one, score=UNNAMED * one.score) for one in classed}
    for found in reversed(phrased):
        if found.score / sure > UNNAMED:
            overlap, box = max(
                [(_overlap(found.box, one.box), one.box) for one in classed] or [(0, found.box)]
            )
            box = box if overlap > SAME else found.box
            merged[box] = replace(found, box=box, score=found.score / sure)
    return list(merged.values())


def _distinct(regions: list[Region]) -> list[Region]:
    """Keep the surest of regions that are nearly the same."""
    kept: list[Region] = []
    for region in sorted(regions, key=lambda region: -region.confidence):
        others = [other.mask for other in kept if other.frame == region.frame]
        if all(mask_iou(other, region.mask) < SAME for other in others):
            kept.append(region)
    return kept
