"""Model selection for each subject: the trained head or the untrained model (ours).

The head's gain in J&F is a weighted mean of three kinds of evidence. So a single held-out clip
can be outvoted, and many cannot.

| evidence | gain | weight |
|---|---|---|
| a held-out clip that both models masked | the paired difference | 1 |
| a clip that only one masked | the same, with the other's score imputed by `SLOPE` | `UNPAIRED` |
| the other subjects together | their mean paired difference, or 0 | `PRIOR` |
"""

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from statistics import fmean

from losh.video_tool.trained_head.subjects import MARGIN, Subject

UNPAIRED, PRIOR = 0.5, 0.5
"""Weights in paired clips. Half of an unpaired clip's difference is measured, and half imputed."""
SLOPE = 0.5
"""By how much one model's J&F is taken to fall where the other's falls by 1: hard clips are hard
for both, but they fail in different ways."""
ASSUMED = 0.5
"""The head's J&F where no held-out clip shows any subject."""


@dataclass(frozen=True)
class Evidence:
    """A subject's J&F by clip. The head has scores only of held-out clips."""

    head: Mapping[Hashable, float]
    untrained: Mapping[Hashable, float]

    @cached_property
    def paired(self) -> set[Hashable]:
        """The clips that both models masked."""
        return self.head.keys() & self.untrained.keys()

    @cached_property
    def means(self) -> tuple[float, float]:
        """The head's and the untrained model's J&F in the `paired` clips, of which there is one."""
        return (
            fmean(self.head[clip] for clip in self.paired),
            fmean(self.untrained[clip] for clip in self.paired),
        )


def select(subjects: Mapping[str, Subject], evidence: Mapping[str, Evidence]) -> dict[str, Subject]:
    """Return the subjects with their scores, and with the choice of a model.

    The head answers unless its gain is below `-MARGIN`: in a tie, it is far cheaper. A subject
    without a paired clip goes by the head's scores on the others. If the head answers for none of
    those, nothing shows that it generalises, and it gets no subject at all.
    """
    means = {name: evidence[name].means for name in subjects if evidence[name].paired}
    gains = {
        name: _gain(evidence[name], [pair for other, pair in means.items() if other != name])
        for name in means
    }
    generalises = not gains or max(gains.values()) >= -MARGIN
    selected = {}
    for name, subject in subjects.items():
        one, gain = evidence[name], gains.get(name)
        head, untrained = means.get(name) or (None, fmean(one.untrained.values() or [0]))
        if gain is None and generalises:
            gain = _expected_score(untrained, [*means.values()]) - untrained
        selected[name] = replace(
            subject,
            trained=None if head is None else round(head, 4),
            untrained=round(untrained, 4),
            held_out=name in means,
            trusted=gain is not None and gain >= -MARGIN,
            gain=None if gain is None else round(gain, 4),
            paired_clips=len(one.paired),
            unpaired_clips=len(one.head.keys() ^ one.untrained.keys()),
        )
    return selected


def _gain(own: Evidence, others: Sequence[tuple[float, float]]) -> float:
    """Estimate the head's gain from a subject's own clips and the others' `Evidence.means`."""
    head, untrained = own.means
    shifts = [x - head for clip, x in own.head.items() if clip not in own.paired]
    shifts += [untrained - x for clip, x in own.untrained.items() if clip not in own.paired]
    weight = len(own.paired) + UNPAIRED * len(shifts)
    total = weight * (head - untrained) + UNPAIRED * (1 - SLOPE) * sum(shifts)
    prior = fmean([h - u for h, u in others] or [0])
    prior = min(max(prior, -untrained), 1 - untrained)  # J&F lies between 0 and 1
    return (total + PRIOR * prior) / (weight + PRIOR)


def _expected_score(untrained: float, others: Sequence[tuple[float, float]]) -> float:
    """Return the head's J&F on the other subjects, lowered if this one is harder than they are."""
    if not others:
        return ASSUMED
    head, usual = map(fmean, zip(*others, strict=True))
    return max(0.0, head - SLOPE * max(0.0, usual - untrained))
