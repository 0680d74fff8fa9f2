"""How release 0.4.0 read a sentence for the dense head. Only users' programs call this."""

import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

import cv2
import numpy as np

from losh.data.clips.samples import Sample, group_samples
from losh.video_tool.trained_head.subjects import Pair
from losh.video_tool.trained_head.targets import Ids, PhraseTarget
from losh.video_tool.trained_head.words import Embed

FOREIGN = ""
SIDES = {"left": (0, -1), "right": (0, 1), "top": (1, -1), "bottom": (1, 1)}
CRUMB = 0.1


@dataclass(frozen=True)
class Reading:
    """What the network is asked in place of a sentence."""

    sentences: tuple[Pair, ...]
    """Training sentences; the mask is the union of theirs."""
    places: tuple[str, ...] = ()
    """Places that the sentence names and they do not. They choose among the mask's pieces."""


def read_as(
    sentence: str, known: Sequence[Pair], embed: Embed, places_of: Callable[[str], Sequence[str]]
) -> Reading:
    """Read a sentence as the nearest of a subject's training sentences that names the same places.

    Without one, it is the nearest that names no place. If all name one, "the cars" is read as "the
    car on the left" together with "the car on the right".
    """
    if same := [pair for pair in known if pair[0] == sentence]:
        return Reading((same[0],))
    groups: dict[tuple[str, ...], list[Pair]] = {}
    for pair in known:
        groups.setdefault(tuple(places_of(pair[0])), []).append(pair)
    places = tuple(places_of(sentence))
    taken = next(([groups[key]] for key in (places, ()) if key in groups), [*groups.values()])
    nearest = (max(group, key=lambda pair: embed(pair[0]) @ embed(sentence)) for group in taken)
    return Reading(tuple(nearest), () if places in groups else places)


def at_places(mask: np.ndarray, places: Sequence[str]) -> np.ndarray:
    """Keep the pieces of a mask, bool [H, W], that lie at the `SIDES` among `places`.

    Of several pieces, they are those on that side of the middle between the outer two. A single one
    stays unless all of it is in the frame's other half.
    """
    for axis, sign in (SIDES[place] for place in places if place in SIDES):
        if not mask.any():
            break
        _, labels, boxes, centres = cv2.connectedComponentsWithStats(mask.astype(np.uint8))
        areas = boxes[1:, cv2.CC_STAT_AREA]
        pieces = 1 + np.flatnonzero(areas >= CRUMB * areas.max())
        along = sign * centres[pieces, axis]
        if len(pieces) > 1:
            kept = pieces[along >= (along.min() + along.max()) / 2]
        else:
            start, length = boxes[pieces[0], [axis, axis + 2]]
            reach = sign * (start + length * (sign > 0) - mask.shape[1 - axis] / 2)
            kept = pieces if reach > 0 else pieces[:0]
        mask = np.isin(labels, kept)
    return mask


def with_foreign(samples: list[Sample], subjects: Mapping[str, str]) -> list[Sample]:
    """Add to each window one sentence about a subject that its video's sentences lack (ours).

    A dense head then learns to leave a mask empty in videos without the thing. The thing may be
    there unlabelled, so such a sample counts only on the objects that other sentences name.

    Args:
        subjects: sentence -> its subject.
    """
    named: dict[tuple[str, str], set[str]] = {}
    for one in samples:
        named.setdefault((one.dataset, one.video), set()).add(subjects[one.long])
    pairs, rng = sorted({(one.long, one.short) for one in samples}), random.Random(0)
    lacking = {key: [p for p in pairs if subjects[p[0]] not in own] for key, own in named.items()}
    added = []
    for first, *others in group_samples(samples, len(samples)):
        if choices := lacking[first.dataset, first.video]:
            long, short = rng.choice(choices)
            named_here = Ids(one.instance for one in (first, *others))
            lesson = PhraseTarget(Ids(), elsewhere=0, full_weight=named_here)
            added.append(
                replace(first, instance=FOREIGN, long=long, short=short, alike=(), lesson=lesson)
            )
    return samples + added
