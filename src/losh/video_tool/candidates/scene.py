"""Propose for the trained chooser: the prominent objects of any class, and what a sentence names.

A candidate's `cues` say how it was found: `found` is the phrase detector's confidence that it is
what the sentence names, `phrase_score` its own score for that, and `searched` the frames that it
has searched (all three only if it has looked). `classed` is 1 if the class detector found it, and
`absence` is the share of the searched frames, at most `LASTING`, that lack it.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import chain
from statistics import fmean

import numpy as np

from losh.core.media.masks import share_within, union
from losh.video_tool.candidates.association import (
    Tracklet,
    is_same_object,
    merge_tracklets,
    suppress_duplicates,
)
from losh.video_tool.candidates.candidate import Candidate, votes_of
from losh.video_tool.candidates.neighbours import SURE
from losh.video_tool.candidates.proposals import Proposer
from losh.video_tool.candidates.regions import Region
from losh.video_tool.candidates.rules import salience
from losh.video_tool.chooser.kinds import means_several
from losh.video_tool.tracking.thresholds import MIN_SUPPORT, PART_SHARE
from losh.video_tool.words.classes import names_class
from losh.video_tool.words.noun_phrases import target_nouns

OTHERS, UNNAMED = 8, 6
"""Most objects that are kept of the classes that a sentence does not name, and without a class."""
DOUBTFUL, MISSING = 0.9, 0.6
"""Scores of a named class below which the class detector looks closer, and below which the phrase
detector is asked too. Above MISSING, its false boxes do more harm than its true ones help."""
LASTING = 5
"""Key frames from which an object counts as always there; in a long video all come and go."""
TOP_REGIONS = 2
"""Regions whose mean confidence is an object's: one lucky frame is not enough."""


def propose_scene(
    proposer: Proposer, sentences: Sequence[str], count: int
) -> list[list[Candidate]]:
    """Return the candidates of each sentence, in a video of `count` frames."""
    nouns = [target_nouns(sentence) for sentence in sentences]
    search = _Search(proposer, {*chain(*nouns)}, count)
    return [
        search.candidates(*pair) for pair in zip(nouns, map(means_several, sentences), strict=True)
    ]


class _Search:
    """One search of a video for the nouns of all its sentences, the cheapest detector first."""

    def __init__(self, proposer: Proposer, nouns: Collection[str], count: int) -> None:
        self.proposer, self.count, classes = proposer, count, proposer.detect()
        self.most = proposer.params.max_objects * max(1, len(proposer.frames) // LASTING)
        self.labels = {noun: {x for x in classes if names_class((noun,), x)} for noun in nouns}
        proposer.look_closer(self._labels_of(self._scoring_below(DOUBTFUL)))
        self.regions = proposer.classed(self._labels_of(nouns))
        self.by_class = proposer.link(self.regions, list(proposer.frames))
        self.phrased, self.searched = proposer.phrased(self._scoring_below(MISSING))
        self.by_phrases: dict[tuple[str, ...], list[Tracklet]] = {}

    def candidates(self, nouns: list[str], is_plural: bool = False) -> list[Candidate]:
        """Return the candidates of a sentence that asks for these nouns.

        A plural keeps every sure one: in a crowd an object falls into several tracklets, and
        those of the large ones would use up `most`.
        """
        labels, phrases = self._labels_of(nouns), tuple(x for x in nouns if x in self.phrased)
        hits = [region for phrase in phrases for region in self.phrased[phrase]]
        if phrases not in self.by_phrases:
            self.by_phrases[phrases] = self.proposer.link(suppress_duplicates(hits), self.searched)
        hits += chain(*self.by_phrases[phrases])  # association may have trimmed them
        by_class, by_phrase = merge_tracklets(
            [_as_named(seen, labels, is_plural) for seen in self.by_class], self.by_phrases[phrases]
        )

        def candidate(seen: Tracklet, searched: int, **cues: float) -> Candidate:
            cues["absence"] = max(1 - len(seen) / min(searched, LASTING), 0)
            if phrases:
                cues.setdefault("found", _found(seen, hits, self.searched))
                cues["phrase_score"] = self._phrase_score(seen, hits)
                cues["searched"] = len(self.searched)
            return replace(Candidate.of(seen, self.count), cues=cues)

        named = [s for s in by_class if labels & {*votes_of(s)} or _found(s, hits, self.searched)]
        others = [seen for seen in by_class if seen not in named]
        kept = _most_salient(named, self.most)
        if is_plural:
            sure = (s for s in named if any(r.label in labels and r.confidence >= SURE for r in s))
            kept += [seen for seen in sure if seen not in kept]
        kept += _most_salient(others, OTHERS)
        proposed = [candidate(seen, len(self.proposer.frames), classed=1) for seen in kept]
        # The class detector cannot judge the tracks of a kind that it has missed.
        known = self._labels_of({*nouns} - {*phrases})
        for one in proposed:
            if is_plural and (not phrases or one.label in known):
                one.detections = self.proposer.detected
        proposed += [candidate(s, len(self.searched)) for s in _most_salient(by_phrase, self.most)]
        is_sure = any(one.confidence >= 1 for one in hits)  # a score reached SURE_PHRASE
        if phrases and not is_sure and not any(map(self.proposer.score_of, labels)):
            proposed += [candidate(seen, 1, found=0) for seen in self._class_free]
        return _without_parts(proposed, labels) if len(nouns) == 1 else proposed

    def _phrase_score(self, seen: Tracklet, hits: list[Region]) -> float:
        """Return the mean of the phrase detector's `TOP_REGIONS` scores for an object."""
        scales, count = self.proposer.scales, min(TOP_REGIONS, len(self.searched))
        scores = [
            max(
                (x.confidence * scales[x.label] for x in hits if is_same_object(x, region)),
                default=0.0,
            )
            for region in seen
        ]
        return sum(sorted(scores)[-count:]) / count

    def _labels_of(self, nouns: Collection[str]) -> set[str]:
        return {label for noun in nouns for label in self.labels[noun]}

    def _scoring_below(self, least: float) -> list[str]:
        return sorted(
            noun
            for noun, labels in self.labels.items()
            if all(self.proposer.score_of(label) < least for label in labels)
        )

    @cached_property
    def _class_free(self) -> list[Tracklet]:
        found = suppress_duplicates(
            self.proposer.without_class(self.searched[len(self.searched) // 2])
        )
        new = [
            [one] for one in found if not any(is_same_object(one, other) for other in self.regions)
        ]
        return _most_salient(new, UNNAMED)


def _most_salient(objects: list[Tracklet], most: int) -> list[Tracklet]:
    order = np.argsort(-salience(objects), kind="stable")[:most] if objects else ()
    return [objects[i] for i in order]


def _as_named(seen: Tracklet, labels: Collection[str], is_plural: bool) -> Tracklet:
    """Give an object the class that a sentence names, if that has half the votes of the first.

    Association can link a person to the bicycle that they pass. A plural may track each region, so
    it drops other classes' regions from a person, and people's from other objects.
    """
    scores = [{region.label: region.confidence, **dict(region.aliases)} for region in seen]
    votes = Counter[str]()
    for of_region in scores:
        votes.update(of_region)
    label = max(sorted(labels), key=votes.__getitem__, default="")
    if 2 * votes[label] < max(votes.values()):
        return seen
    surest = max(of_region.get(label, 0) for of_region in scores)
    return [
        replace(one, label=label, confidence=min(one.confidence, surest))
        for one, own in zip(seen, scores, strict=True)
        if not is_plural
        or (one.label == "person") == (label == "person")
        or own.get(label, 0) >= SURE
    ] or seen


def _without_parts(candidates: list[Candidate], labels: Collection[str]) -> list[Candidate]:
    """Leave out parts and mergers of what a sentence names; see `PART_SHARE` and `MIN_SUPPORT`."""

    def support(one: Candidate) -> float:
        is_named = bool(one.cues.get("classed")) and one.label in labels
        by_class = fmean(region.confidence for region in one.regions) * is_named
        return max(by_class, one.cues.get("found", 0)) * (1 - one.cues["absence"])

    supports = [*map(support, candidates)]

    def is_covered(region: Region, own: float) -> bool:
        better = (one for one, x in zip(candidates, supports, strict=True) if own < MIN_SUPPORT * x)
        masks = [mask for one in better if (mask := one.masks[region.frame])]
        return bool(masks) and share_within(region.mask, union(masks)) > PART_SHARE

    return [
        one
        for one, own in zip(candidates, supports, strict=True)
        if not (own and all(is_covered(region, own) for region in one.regions))
    ]


def _found(seen: Sequence[Region], found: list[Region], searched: Sequence[int]) -> float:
    """Return the phrase detector's mean confidence in an object."""
    confidences = [
        max((one.confidence for one in found if is_same_object(one, region)), default=0.0)
        for region in seen
        if region.frame in searched
    ]
    return fmean(confidences) if confidences else 0.0
