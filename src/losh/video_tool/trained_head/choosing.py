"""Choose among the head's objects by a chooser, where geometry is not enough (ours)."""

from collections.abc import Callable, Sequence
from dataclasses import replace

import numpy as np

from losh.core.media.masks import area
from losh.video_tool.candidates.candidate import Candidate, Chooser, Ranking
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.regions import region_of
from losh.video_tool.trained_head.words import Description

MIN_AREA = 0.1
"""An object with less than this share of a usual one's area is not shown to a chooser."""


def choose(
    sentence: str,
    description: Description,
    objects: Sequence[Candidate],
    chooser: Chooser,
    key_frames: Callable[[], KeyFrames],
) -> Ranking:
    """Let a chooser rank objects of one kind, each with its masks in all frames.

    Args:
        key_frames: called only if there are objects.
    """
    if not objects:
        return Ranking(sentence, [], fits=False)
    frames = key_frames()
    large, fragments = _with_regions(objects, description.kind, frames)
    ranking = chooser.choose((sentence, description.phrase), large, frames)
    return replace(ranking, options=[*ranking.options, *fragments])


def _with_regions(
    objects: Sequence[Candidate], kind: str, frames: KeyFrames
) -> tuple[list[Candidate], list[Candidate]]:
    """Return the objects that are worth choosing, with their regions, and the others."""
    areas = np.array([sum(area(mask) for mask in one.masks if mask) for one in objects])
    least = MIN_AREA * np.average(areas, weights=areas)
    large, fragments = [], []
    for one, size in zip(objects, areas, strict=True):
        regions = tuple(
            region_of(t, frame, mask, 1.0, kind)
            for t, frame in frames.items()
            if size >= least and (mask := one.masks[t])
        )
        if regions:
            cues = {"classed": 1.0, "absence": 1 - len(regions) / len(frames)}
            large.append(replace(one, regions=regions, cues=cues))
        else:
            fragments.append(one)
    return large, fragments
