"""Ask losh_sam2's chooser which of the head's objects a sentence means (ours).

Their kind is certain, so it judges by place, size and motion, and no other network runs.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace

import numpy as np
from numpy.typing import ArrayLike
from scipy.special import softmax

from losh.bases.objects.answers import Answer, answer
from losh.bases.objects.inputs import ORDINALS, Motion, Object, Question
from losh.core.media.masks import area
from losh.masking.candidates.candidate import Candidate, Chooser, Ranking
from losh.masking.candidates.key_frames import KeyFrames
from losh.masking.candidates.regions import region_of
from losh.masking.candidates.rules import salience, stated
from losh.masking.candidates.trained import TrainedChooser, object_of
from losh.masking.trained_head.changes import amounts
from losh.masking.trained_head.words import Description, plainer
from losh.short_text.negation import EXCEPT
from losh.short_text.things import ALL, COUNTS, singular
from losh.short_text.wording import count_of, is_negated

CRUMB = 0.1
"""An object with less than this share of a usual one's area is not worth choosing."""
LARGEST = 0.3
"""The side that the largest object is given, as a share of the frame. The chooser has learnt to
compare sizes on things that large."""
RANKS = ORDINALS | {"seventh": 7, "eighth": 8, "ninth": 9, "tenth": 10}
RANKS |= {f"{number}th": number for number in range(7, 21)}
_NUMBERS = {*RANKS, *COUNTS, "both", "all", *map(str, range(2, 10))} - {"one"}
_BUT = rf"\b({EXCEPT}|but)\b"
_ONE = {"ones": "one", "are": "is", "do": "does", "every": "the", "each": "the"}


def choose(
    sentence: str,
    said: Description,
    objects: Sequence[Candidate],
    chooser: Chooser,
    key_frames: Callable[[], KeyFrames],
    by_looks: bool = False,
) -> Ranking:
    """Rank objects of one kind, each with its masks in all frames.

    Args:
        key_frames: called only if objects must be compared.
        by_looks: let the chooser see them too, and read the sentence as it is.
    """
    text, count = plainer(sentence), count_of(sentence) % ALL
    if not objects or (said.several and not (said.where or count or by_looks)):
        return Ranking.of(sentence, objects, [one.score for one in objects], range(len(objects)))
    frames = key_frames()
    rivals, crumbs = _rivals(objects, said.kind, frames)
    if by_looks:
        ranking = chooser.choose((sentence, said.phrase), rivals, frames)
        return replace(ranking, options=[*ranking.options, *crumbs])
    rank = next((RANKS[word] for word in text.split() if word in RANKS), 0)
    regions, scores, chosen = [one.regions for one in rivals], np.zeros(0), list[int]()
    if rivals and said.where and (values := amounts(text, regions)) is not None:
        scores, order = values, np.argsort(-values).tolist()
        many = count or (int((values > 0.5).sum()) if said.several else 1)
        chosen = order[max(rank - 1, 0) :][:many]
    elif rivals and said.where and isinstance(chooser, TrainedChooser):
        scores, chosen = _asked(text, said, _objects(rivals, frames), chooser, rank, count)
    elif rivals:  # without a place any will do, so the clearest
        scores = softmax(stated(regions, text) if said.where else salience(regions))
        chosen = np.argsort(-scores)[max(rank - 1, 0) :][: count or 1].tolist()
    return Ranking.of(sentence, [*rivals, *crumbs], [*scores, *[0] * len(crumbs)], chosen)


def _asked(
    text: str,
    said: Description,
    objects: list[Object],
    chooser: TrainedChooser,
    rank: int,
    count: int,
) -> tuple[np.ndarray, list[int]]:
    """Return each object's score, and those that are meant.

    Among a dozen things the network is surest of one extreme. So "the third largest" and "the three
    largest" ask for the largest three times, each time without the last answer. "The large ones"
    are those that it prefers to a middling one.
    """

    def ask(text: str, groups: list[list[Object]]) -> list[Answer]:
        questions = [Question(text, f"the {said.kind}", group) for group in groups]
        return answer(*chooser.loaded()[:2], questions)

    if (rank or count) and not is_negated(text):
        order, scores = list[int](), np.zeros(len(objects))
        while len(order) < min(rank or count, len(objects)):
            rest = [i for i in range(len(objects)) if i not in order]
            [result] = ask(_singular(text, said.kind), [[objects[i] for i in rest]])
            if rank:
                scores[:] = 0
            scores[rest] = result.if_present
            order.append(rest[result.best])
        return scores, order[rank - 1 :] if rank and not count else order
    if said.several and objects[1:] and not (count or re.search(_BUT, text)):
        middling = _middling(objects)
        results = ask(_singular(text, said.kind), [[one, middling] for one in objects])
        scores = np.array([one.if_present[0] / one.if_present.sum() for one in results])
        return scores, np.flatnonzero(scores > 0.5).tolist()
    [result] = ask(text, [objects])
    return result.probabilities, result.chosen


def _singular(text: str, kind: str) -> str:
    """Return "the largest cell" of "the two largest cells" and of "the third largest cell"."""
    kept = (_ONE.get(word, word) for word in text.split() if word not in _NUMBERS)
    return " ".join(singular(word) if singular(word) in kind.split() else word for word in kept)


def _rivals(
    objects: Sequence[Candidate], kind: str, frames: KeyFrames
) -> tuple[list[Candidate], list[Candidate]]:
    """Return the objects that are worth choosing, with their regions, and the others."""
    areas = np.array([sum(area(mask) for mask in one.masks if mask) for one in objects])
    least = CRUMB * np.average(areas, weights=areas)
    rivals, crumbs = [], []
    for one, size in zip(objects, areas, strict=True):
        regions = tuple(
            region_of(t, frame, mask, 1.0, kind)
            for t, frame in frames.items()
            if size >= least and (mask := one.masks[t])
        )
        if regions:
            cues = {"classed": 1.0, "absence": 1 - len(regions) / len(frames)}
            rivals.append(replace(one, regions=regions, cues=cues))
        else:
            crumbs.append(one)
    return rivals, crumbs


def _objects(rivals: list[Candidate], frames: KeyFrames) -> list[Object]:
    """Return them as the network sees them.

    A box says little of the area of a curved or slanting thing, so each becomes a square.
    """
    objects = [object_of(one, frames) for one in rivals]
    sides = np.sqrt([np.mean([region.area for region in one.regions]) for one in rivals])
    for one, side in zip(objects, sides / sides.max() * LARGEST, strict=True):
        one.box = _square(np.reshape(one.box, (2, 2)).mean(0), side)
    return objects


def _middling(objects: list[Object]) -> Object:
    """Return a made-up object halfway between the extremes of place, size and motion."""

    def halfway(values: ArrayLike) -> np.ndarray:
        return (np.min(values, 0) + np.max(values, 0)) / 2

    boxes = np.reshape([one.box for one in objects], (-1, 2, 2))
    box = _square(halfway(boxes.mean(1)), float(halfway(boxes[:, 1, 0] - boxes[:, 0, 0])))
    return replace(objects[0], box=box, motion=Motion(*halfway([one.motion for one in objects])))


def _square(centre: np.ndarray, side: float) -> tuple[float, float, float, float]:
    x, y = centre
    return x - side / 2, y - side / 2, x + side / 2, y + side / 2
