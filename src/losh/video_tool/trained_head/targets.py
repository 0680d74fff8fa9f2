"""The head's training targets in a labelled frame (ours).

It cannot count or compare, so "the second red wire from the left" teaches "the red wire" and "the
wire". Such a sentence says that its object is one of those, and not that the others are none. So
each target also says which pixels are down-weighted.
"""

import random
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import cv2
import numpy as np

from losh.core.media.decoding import NOTHING
from losh.core.media.stores import FrameStore
from losh.data.clips.samples import Sample, group_samples
from losh.video_tool.trained_head.instances import is_thin
from losh.video_tool.trained_head.subjects import CORES, Pair, Subject
from losh.video_tool.trained_head.words import Description, describe, is_ranking

LOW_WEIGHT = 0.05
"""Weight of a pixel that may show an unlabelled object of the kind. The dense head's loss leaves
out those of them that resemble the labelled ones."""
RIM = 4
"""Pixels of the network's input. So far around an object, the background has full weight. So deep
within it, its core begins, unless it is small or thin."""
CONTACT = 8.0
"""Weight of the rims where two objects meet. They are few pixels, and one wrong one joins the two
(as in U-Net: Ronneberger, Fischer and Brox, MICCAI 2015)."""
FEW = 2
"""Objects of a kind that the head tells apart by their place, as the left and right vocal fold."""
Ids = frozenset[str]


@dataclass(frozen=True)
class PhraseTarget:
    """A `Sample.make_target`: the objects that a phrase describes."""

    shown: Ids
    down_weighted: Ids = frozenset()
    """Objects that it may describe too."""
    elsewhere: float = 1.0
    """The weight of all other pixels."""
    full_weight: Ids = frozenset()
    """Objects that count in full, whatever `elsewhere` is, unless they are down-weighted."""

    def __call__(self, masks: Mapping[str, np.ndarray]) -> tuple[np.ndarray, np.ndarray]:
        """Return the mask and each pixel's weight, [H, W] each, from a frame's masks by object."""
        mask = _union(masks, self.shown)
        weights = np.full(mask.shape, self.elsewhere, np.float32)
        if self.elsewhere < 1:
            weights[_around(mask) | _union(masks, self.full_weight)] = 1
        weights[_union(masks, self.down_weighted) & ~mask] = LOW_WEIGHT
        return mask, weights


@dataclass(frozen=True)
class CoreTarget:
    """A `Sample.make_target`: the objects less their rims, so that two that touch lie apart."""

    objects: Ids

    def __call__(self, masks: Mapping[str, np.ndarray]) -> tuple[np.ndarray, np.ndarray]:
        """See PhraseTarget. Only the objects and their surroundings count."""
        cores = _union(masks, Ids())
        near = np.zeros(cores.shape, np.uint8)
        for mask in (masks[name].view(np.uint8) for name in self.objects & masks.keys()):
            x, y, width, height = cv2.boundingRect(mask)
            box = np.s_[max(y - RIM, 0) : y + height + RIM, max(x - RIM, 0) : x + width + RIM]
            near[box] += _around(mask[box])
            depth = cv2.distanceTransform(mask[box], cv2.DIST_L2, 3)
            cores[box] |= depth > (0 if is_thin(depth) else min(RIM, 0.4 * depth.max()))
        return cores, np.where((near > 1) & ~cores, CONTACT, near > 0).astype(np.float32)


def _union(masks: Mapping[str, np.ndarray], names: Ids) -> np.ndarray:
    mask = np.zeros_like(next(iter(masks.values())))
    for name in names & masks.keys():
        mask |= masks[name]
    return mask


def _around(mask: np.ndarray) -> np.ndarray:
    return cv2.dilate(mask.view(np.uint8), np.ones((2 * RIM + 1,) * 2, np.uint8)).view(bool)


@dataclass(frozen=True)
class _Row:
    """A sentence about a video."""

    text: str
    description: Description
    objects: Ids

    @property
    def kind(self) -> str:
        return self.description.kind


@dataclass(frozen=True)
class _Clip:
    rows: list[_Row]
    objects: Ids

    def named(self, kind: str | None = None) -> Ids:
        return Ids().union(*(r.objects for r in self.rows if kind in (None, r.kind)))

    def fitting(self, phrase: Description) -> Ids:
        """Return the objects that a phrase is known to describe."""
        rows = (r for r in self.rows if r.kind == phrase.kind)
        return Ids().union(*(r.objects for r in rows if phrase.words <= r.description.words))

    def settles(self, description: Description) -> bool:
        """Whether a sentence names all that a phrase describes."""
        bare = (row.description for row in self.rows if not row.description.where)
        return any((one.kind, one.words) == (description.kind, description.words) for one in bare)


class TrainingTargets:
    """The targets of all training videos.

    Args:
        samples: dense ones, of the sentences as they were written.
        kinds: sentence -> its kind.
    """

    def __init__(
        self, samples: Sequence[Sample], kinds: Mapping[str, str], stores: Mapping[str, FrameStore]
    ) -> None:
        self.windows, self.stores = [g[0] for g in group_samples([*samples], len(samples))], stores
        self.clips: dict[tuple[str, str], _Clip] = {}
        for dataset, video, text, instance in sorted(
            {(one.dataset, one.video, one.long, one.instance) for one in samples}
        ):
            index = stores[dataset].videos[video]
            unions = index.get("unions", {})
            if (dataset, video) not in self.clips:
                objects = Ids().union(*index["instances"].values()) - {*unions}
                self.clips[dataset, video] = _Clip([], objects)
            named = Ids(unions.get(instance, [instance])) - {NOTHING}
            self.clips[dataset, video].rows.append(_Row(text, describe(text, kinds[text]), named))
        self.rows = [row for clip in self.clips.values() for row in clip.rows]
        self.texts: dict[tuple[object, ...], str] = {}
        self.by_clip = {key: dict(self._targets(clip)) for key, clip in self.clips.items()}

    def samples(self) -> list[Sample]:
        """Return each window's targets.

        One is about a kind that its video's sentences lack, so that the head learns to leave a mask
        empty. That kind may be there unlabelled, so it counts only on the objects with a sentence.
        """
        rng, samples = random.Random(0), []
        every = {(text, kind) for own in self.by_clip.values() for text, kind in own}
        for first in self.windows:
            clip = self.clips[first.dataset, first.video]
            targets: dict[Pair, PhraseTarget | CoreTarget] = {
                (text, f"the {kind}"): target
                for (text, kind), target in self.by_clip[first.dataset, first.video].items()
            }
            if lacking := sorted(p for p in every if all(r.kind != p[1] for r in clip.rows)):
                text, kind = rng.choice(lacking)
                targets[text, f"the {kind}"] = PhraseTarget(
                    Ids(), elsewhere=0, full_weight=clip.named()
                )
            targets[CORES] = CoreTarget(clip.objects)
            samples += [
                replace(
                    first, instance=long, long=long, short=short, alike=(short,), make_target=target
                )
                for (long, short), target in targets.items()
            ]
        return samples

    def subjects(self) -> dict[str, Subject]:
        """Return the kinds that a training frame shows, as yet without scores."""
        frames = defaultdict(set)
        for one in self.windows:
            t, clip = one.window[one.annotated[0]], self.clips[one.dataset, one.video]
            seen = self.stores[one.dataset].videos[one.video]["instances"][str(t)]
            for row in (row for row in clip.rows if row.objects & {*seen}):
                frames[row.kind].add((one.dataset, one.video, t))
        return {kind: self._subject(kind, len(frames[kind])) for kind in sorted(frames)}

    def _subject(self, kind: str, frames: int) -> Subject:
        taught = {text for own in self.by_clip.values() for text, of in own if of == kind}
        rows = [(row.description, len(row.objects)) for row in self.rows if row.kind == kind]
        of_one = [one for one, count in rows if count == 1 and not one.where]
        of_many = {self._text(one) for one, count in rows if one.several and count > 1}
        # "All the cells" names one object in a picture with one cell.
        whole = {self._text(x) for x in of_one if not (x.several and self._text(x) in of_many)}
        several = any(len(clip.named(kind)) > 1 for clip in self.clips.values())
        several |= any(one.where for one, _ in rows)
        sentences = [(text, f"the {kind}") for text in sorted(taught)]
        return Subject(sentences, frames, None, 0.0, False, whole=sorted(whole), several=several)

    def _targets(self, clip: _Clip) -> Iterator[tuple[tuple[str, str], PhraseTarget]]:
        """Yield what a video teaches, by the text that asks for it and its kind."""
        unnamed = clip.objects - clip.named()
        for row in clip.rows:
            kind = Description(row.kind, ())
            # Only a user who outlines more than the sentences mean has outlined all.
            elsewhere = 1.0 if unnamed or clip.settles(kind) else LOW_WEIGHT
            for description in kind, replace(row.description, where=()):
                key, shown = (self._text(description), description.kind), clip.fitting(description)
                if clip.settles(description):
                    yield key, PhraseTarget(shown)
                elif shown and not description.words and self._is_all(kind):
                    yield key, PhraseTarget(shown | unnamed, Ids(), elsewhere)
                elif shown:
                    unsure = clip.named(row.kind) | unnamed
                    yield key, PhraseTarget(shown, unsure, elsewhere, clip.objects)
            placed = row.description
            if placed.where and not is_ranking(row.text) and self._are_few(placed):
                yield (self._text(placed, row.text), row.kind), PhraseTarget(row.objects)

    def _are_few(self, phrase: Description) -> bool:
        """Whether no clip has many such objects. Many places tell of those without masks."""
        rows = (row.description for row in self.rows if row.kind == phrase.kind)
        places = {one.where for one in rows if one.words == phrase.words}
        counts = (len(clip.fitting(phrase)) for clip in self.clips.values())
        return max(len(places - {()}), *counts) <= FEW

    def _is_all(self, kind: Description) -> bool:
        """Whether the labels hold only this kind: "all the cells" always names every object."""
        settling = [clip for clip in self.clips.values() if clip.settles(kind)]
        is_alone = all(row.kind == kind.kind for row in self.rows)
        is_many = any(len(clip.objects) > 1 for clip in settling)
        return is_alone and is_many and all(clip.fitting(kind) >= clip.objects for clip in settling)

    def _text(self, description: Description, text: str = "") -> str:
        """Return the one text that asks for all sentences of this meaning."""
        return self.texts.setdefault(description.meaning, text or description.phrase)
