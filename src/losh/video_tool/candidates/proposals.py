"""The short text says what: regions of key frames that may show an expression's subject."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import cache

import numpy as np
import torch

from losh.core.media.masks import (
    Box,
    Rle,
    area,
    box_iou,
    box_of,
    decode,
    encode_mask,
    mask_iou,
)
from losh.core.params import ZeroShotParams
from losh.core.runtime.progress import Progress
from losh.video_tool.candidates.association import link, suppress_duplicates
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.neighbours import resolve_overlaps
from losh.video_tool.candidates.outlines import UNNAMED, WHOLE, KeyFrameSegmenter
from losh.video_tool.candidates.regions import Region, region_of
from losh.video_tool.pretrained.detectors import (
    SAME,
    Detection,
    load_class_detector,
    load_phrase_detector,
)
from losh.video_tool.pretrained.sam2 import load_sam2
from losh.video_tool.words.classes import class_of
from losh.video_tool.words.noun_phrases import WORN_OR_CARRIED, head_noun

SURE_CLASS, SURE_PHRASE = 0.8, 0.1
"""Scores from which each detector is believed. OWL-ViT's are low even where it is right."""
CLOSER = 800
"""Shorter side in px of a closer look. DETR misses many small objects at a lower one."""


class Proposer(KeyFrameSegmenter):
    """Proposes regions in one video. Its sentences share the detections and the outlines."""

    def __init__(self, frames: KeyFrames, params: ZeroShotParams, device: torch.device) -> None:
        super().__init__(load_sam2(params, device), frames, params, device)
        self.detected: dict[int, list[Detection]] = {}
        self.scales: dict[str, float] = {}
        """By phrase: the detector's score that `phrased` has given the confidence 1."""

    def propose(self, subjects: Collection[str]) -> dict[str, list[list[Region]]]:
        """Return the regions of each subject's objects, from the cheapest sure source.

        The sources are the class detector, the phrase detector, and SAM 2 without a class.
        """
        classes, objects = self.detect(), {}
        for subject in subjects:
            named = _labelled(self.detected, class_of(subject, classes))
            if _highest(named) >= SURE_CLASS:
                objects[subject] = self.link(suppress_duplicates(self._regions(named)), list(named))
        unknown = sorted(set(subjects) - set(objects))
        phrased = self._detect_phrases(unknown)
        class_free = cache(self.without_class)
        for subject in unknown:
            named, searched = _labelled(phrased, subject), list(phrased)
            sure = max(_highest(named), SURE_PHRASE)
            regions = self._regions({t: _merge(named[t], self.detected[t], sure) for t in searched})
            if _highest(named) < SURE_PHRASE:
                regions += class_free(searched[len(searched) // 2])
            objects[subject] = self.link(suppress_duplicates(regions), searched)
        return objects

    def link(self, regions: Sequence[Region], searched: Sequence[int]) -> list[list[Region]]:
        """Group regions into objects; see `link` and `resolve_overlaps`."""
        return resolve_overlaps(link(regions, searched, self.frames, self._followed), self.frames)

    def detect(self) -> list[str]:
        """Fill `detected` by the class detector, once; return the names of its classes."""
        detector = load_class_detector(self.params.class_detector, self.device)
        new = [(t, frame) for t, frame in self.frames.items() if t not in self.detected]
        for t, frame in Progress(new, "detect", unit="frame", leave=False) if new else ():
            self.detected[t] = detector.detect(
                frame.image, self.params.threshold, side=self.params.detection_side
            )
        return list(detector.classes.values())

    def classed(self, named: Collection[str | None] = ()) -> list[Region]:
        """Return the most prominent regions of any class, and those of the named classes."""
        self.detect()
        regions = self._regions(self.detected)
        for name in sorted(filter(None, named)):
            regions += self._regions(_labelled(self.detected, name), without=regions)
        return suppress_duplicates(regions)

    def look_closer(self, named: Collection[str]) -> None:
        """Replace the detections of some classes by surer ones from enlarged frames."""
        if self.params.detection_side or not named:
            return
        detector = load_class_detector(self.params.class_detector, self.device)
        closer = {
            t: detector.detect(self.frames[t].image, self.params.threshold, side=CLOSER)
            for t in Progress(self._sparse(), "detect closer", unit="frame", leave=False)
        }
        for name in sorted(named):
            if self.score_of(name) < _highest(found := _labelled(closer, name)):
                for t in filter(found.get, found):
                    self.detected[t] = [one for one in self.detected[t] if one.label != name]
                    self.detected[t] += found[t]

    def _sparse(self) -> list[int]:
        """Return every second key frame, for the searches that cost twice as much."""
        return list(self.frames)[:: 2 if len(self.frames) > 3 else 1]

    def score_of(self, name: str) -> float:
        """Return the class detector's highest score for a class."""
        return _highest(_labelled(self.detected, name))

    def phrased(self, phrases: Sequence[str]) -> tuple[dict[str, list[Region]], list[int]]:
        """Return the regions of each phrase, and the frames that were searched.

        Confidences are shares of the phrase's highest score, or of `SURE_PHRASE` if that is higher.
        What is not found in whole frames is looked for in close-ups of the people.
        """
        detected = self._detect_phrases(phrases)
        if missed := [p for p in phrases if _highest(_labelled(detected, p)) < SURE_PHRASE]:
            for t in detected:
                detected[t] += self._detect_near_people(t, missed)
        regions = {}
        for phrase in phrases:
            named = _labelled(detected, phrase)
            sure = self.scales[phrase] = max(_highest(named), SURE_PHRASE)
            shares = {
                t: [
                    replace(one, score=one.score / sure)
                    for one in found
                    if one.score > UNNAMED * sure
                ]
                for t, found in named.items()
            }
            is_part = head_noun(phrase) in WORN_OR_CARRIED
            regions[phrase] = self._parts(shares) if is_part else self._regions(shares)
        return regions, list(detected)

    def _detect_near_people(self, t: int, phrases: Sequence[str]) -> list[Detection]:
        """Search a square around the most prominent person, if that shows much more detail."""
        image, people = self.frames[t].image, _labelled(self.detected, "person")[t]
        if not people:
            return []
        left, top, right, bottom = max(people, key=_prominence).box
        half = 0.75 * max(right - left, bottom - top)
        x, y = (left + right) / 2, (top + bottom) / 2
        left, top = int(max(x - half, 0)), int(max(y - half, 0))
        close_up = image[top : int(y + half) + 1, left : int(x + half) + 1]
        if not 0 < close_up.size < image.size / 2:
            return []
        detector = load_phrase_detector(self.params.phrase_detector, self.device)
        return [
            replace(one, box=tuple(np.add(one.box, (left, top, left, top)).tolist()))
            for one in detector.detect(close_up.copy(), phrases, UNNAMED * SURE_PHRASE)
        ]

    def _parts(self, detected: dict[int, list[Detection]]) -> list[Region]:
        """Outline what is worn or carried: of SAM 2's hypotheses, one that is no person."""
        regions = []
        for t, found in detected.items():
            people = [
                (t, one.box) for one in self._prominent(_labelled(self.detected, "person")[t])
            ]
            self._outline_all(people)
            wholes = [mask for key in people if (mask := self.outlines[key])]
            for one in self._prominent(found):
                hypotheses = [
                    (quality + box_iou(one.box, box_of(mask)), i, mask)
                    for i, (mask, quality) in enumerate(
                        self.sam.segment(self._encode(t), one.box, True)
                    )
                    if all(mask_iou(mask, whole) <= WHOLE for whole in wholes)
                ]
                if hypotheses:
                    mask = max(hypotheses)[2]
                    regions.append(region_of(t, self.frames[t], mask, one.score, one.label))
        return regions

    def _detect_phrases(self, phrases: Sequence[str]) -> dict[int, list[Detection]]:
        if not phrases:
            return {}
        detector = load_phrase_detector(self.params.phrase_detector, self.device)
        return {
            t: detector.detect(self.frames[t].image, phrases, UNNAMED * SURE_PHRASE)
            for t in Progress(self._sparse(), "detect by name", unit="frame", leave=False)
        }

    def _regions(
        self, detected: dict[int, list[Detection]], without: Sequence[Region] = ()
    ) -> list[Region]:
        """Outline and measure the prominent detections, but for those that have a region."""
        known = {(one.frame, one.detected, one.label) for one in without}
        kept = [(t, one) for t, found in detected.items() for one in self._prominent(found)]
        kept = [(t, one) for t, one in kept if (t, one.box, one.label) not in known]
        self._outline_all([(t, found.box) for t, found in kept])
        regions = []
        for t, found in kept:
            if mask := self.outlines[t, found.box]:
                mask = self._without_people(t, found.box, mask)
                region = region_of(t, self.frames[t], mask, found.score, found.label)
                is_classed = any(one.box == found.box for one in self.detected[t])
                box = found.box if is_classed else None
                quality = self.qualities.get((t, found.box), 1)
                regions.append(replace(region, detected=box, quality=quality))
        return regions

    def _prominent(self, detections: list[Detection]) -> list[Detection]:
        ranked = sorted(detections, key=_prominence)[::-1][: self.params.max_objects]
        least = self.params.least_prominence * max(map(_prominence, ranked), default=0)
        return [one for one in ranked if _prominence(one) >= least]

    def _without_people(self, t: int, box: Box, mask: Rle) -> Rle:
        """Take riders out of a mask. What lies mostly on a person, such as a bag, stays."""
        people = {one.box: one.score for one in self.detected[t] if one.label == "person"}
        if box in people:
            return mask
        rest = decode(mask)
        near = [(t, one) for one in people if people[one] >= SURE_CLASS and box_iou(box, one)]
        self._outline_all(near)
        for key in near:
            if rider := self.outlines[key]:
                rest &= ~decode(rider)
        return encode_mask(rest) if rest.sum() > area(mask) / 2 else mask


def _labelled(
    detected: dict[int, list[Detection]], label: str | None
) -> dict[int, list[Detection]]:
    return {t: [one for one in found if one.label == label] for t, found in detected.items()}


def _highest(detected: dict[int, list[Detection]]) -> float:
    return max((one.score for found in detected.values() for one in found), default=0.0)


def _prominence(found: Detection) -> float:
    left, top, right, bottom = found.box
    return found.score**4 * (right - left) * (bottom - top)


def _merge(phrased: list[Detection], classed: list[Detection], sure: float) -> list[Detection]:
    """Return the boxes of a phrase, with scores as shares of `sure`, and the sure ones of classes.

    Where both detectors see an object, the class detector's box is kept, which all subjects share.
    """
    classed = [one for one in classed if one.score >= SURE_CLASS]
    merged = {one.box: replace(one, score=UNNAMED * one.score) for one in classed}
    for found in reversed(phrased):
        if found.score / sure > UNNAMED:
            overlap, box = max(
                [(box_iou(found.box, one.box), one.box) for one in classed] or [(0, found.box)]
            )
            box = box if overlap > SAME else found.box
            merged[box] = replace(found, box=box, score=found.score / sure)
    return list(merged.values())
