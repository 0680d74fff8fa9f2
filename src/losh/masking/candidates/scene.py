"""Propose for the trained chooser: the prominent objects of any class, and what a sentence names.

A candidate's `cues` say how it was found: `found` is the phrase detector's confidence that it is
what the sentence names (only if that detector has looked), `classed` is 1 if the class detector
found it, and `absence` is the share of the searched frames that do not show it.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import cache
from itertools import chain
from statistics import fmean

import numpy as np

from losh.core.media.masks import mask_iou
from losh.masking.candidates.candidate import Candidate, votes_of
from losh.masking.candidates.cues import salience
from losh.masking.candidates.proposals import SURE_CLASS, WHOLE, Proposer, distinct
from losh.masking.candidates.regions import Region
from losh.networks.pretrained.detectors import SAME
from losh.short_text.wording import WORN_OR_CARRIED, class_of, things_of

OTHERS, UNNAMED = 8, 6
"""Most objects that are kept of the classes that a sentence does not name, and without a class."""
OTHER_NAMES = {
    **{"bike": "bicycle", "motorbike": "motorcycle", "plane": "airplane", "aeroplane": "airplane"},
    **{"sofa": "couch", "television": "tv", "puppy": "dog", "kitten": "cat"},
}
"""Of COCO's classes. The phrase detector would only add pieces of what the class detector found."""


def propose_scene(
    proposer: Proposer, sentences: Sequence[str], count: int
) -> list[list[Candidate]]:
    """Return the candidates of each sentence, in a video of `count` frames."""
    things, classes = [things_of(sentence) for sentence in sentences], proposer.detect()
    class_for = {
        thing: class_of(OTHER_NAMES.get(thing, thing), classes) for thing in chain(*things)
    }
    frames = list(proposer.frames)
    regions = proposer.classed({*class_for.values()})
    objects = proposer.link(regions, frames)
    sure = {one.label for one in regions if one.confidence >= SURE_CLASS}
    unknown = sorted(thing for thing, name in class_for.items() if name not in sure)
    phrased, searched = proposer.phrased(unknown)
    most = proposer.params.max_objects * max(1, len(frames) // 5)  # objects come and go

    def candidate(seen: Sequence[Region], among: Sequence[int], **cues: float) -> Candidate:
        absence = 1 - len(seen) / len(among)
        return replace(Candidate.of(seen, count), cues={"absence": absence, **cues})

    @cache
    def class_free() -> list[Region]:
        found = distinct(proposer.without_class(searched[len(searched) // 2]))
        new = [one for one in found if not any(_is_same(one, other) for other in regions)]
        return [seen[0] for seen in _most_salient([[one] for one in new], UNNAMED)]

    def of_sentence(named: list[str]) -> list[Candidate]:
        labels, asked = {class_for[thing] for thing in named}, [t for t in named if t in unknown]
        kept = [seen for seen in objects if any(one.label in labels for one in seen)]
        kept = _most_salient(kept, most)
        others = _most_salient([seen for seen in objects if seen not in kept], OTHERS)
        kept = [_as_named(seen, labels) for seen in kept] + others
        if not asked:
            return [candidate(seen, frames, classed=1) for seen in kept]
        found = [one for thing in asked for one in phrased[thing]]
        proposed = [
            candidate(seen, frames, classed=1, found=_found(seen, found, searched)) for seen in kept
        ]
        new = [r for r in found if not any(_is_same(r, one) for seen in kept for one in seen)]
        for seen in _most_salient(proposer.link(distinct(new), searched), most):
            proposed.append(candidate(seen, searched, found=fmean(r.confidence for r in seen)))
        if not any(one.confidence >= 1 for one in found):  # no score reached SURE_PHRASE
            proposed += [candidate([one], [one.frame], found=0) for one in class_free()]
        return proposed

    return [of_sentence(named) for named in things]


def _most_salient(objects: list[list[Region]], most: int) -> list[list[Region]]:
    order = np.argsort(-salience(objects), kind="stable")[:most] if objects else ()
    return [objects[i] for i in order]


def _as_named(seen: list[Region], labels: Collection[str | None]) -> list[Region]:
    """Give an object the class that a sentence names, if the detector has no majority for any."""
    votes = votes_of(seen)
    if max(votes.values()) >= sum(votes.values()) / 2:
        return seen
    label = max(sorted(votes.keys() & labels), key=votes.__getitem__)
    return [replace(region, label=label) for region in seen]


def _is_same(region: Region, classed: Region) -> bool:
    is_part = classed.label == "person" and region.label.rpartition(" ")[2] in WORN_OR_CARRIED
    limit = WHOLE if is_part else SAME
    return region.frame == classed.frame and mask_iou(region.mask, classed.mask) > limit


def _found(seen: list[Region], found: list[Region], searched: Sequence[int]) -> float:
    """Return the phrase detector's mean confidence in an object that the class detector found."""
    confidences = [
        max((one.confidence for one in found if _is_same(one, region)), default=0.0)
        for region in seen
        if region.frame in searched
    ]
    return fmean(confidences) if confidences else 0.0
