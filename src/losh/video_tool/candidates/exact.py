"""Compute counts, ranks and exceptions among the sure candidates of a named class (ours).

The trained chooser keeps the rest: appearance, actions, motion, landmarks, rows, lone superlatives.
By "the smallest zebra" people mean the foal, and not a speck at the horizon.
"""

from collections.abc import Collection, Sequence

from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.candidates.selection import Selection, select
from losh.video_tool.sentences.grammar import parse
from losh.video_tool.sentences.meaning import Phrase, Region
from losh.video_tool.tracking.thresholds import SURE_DETECTION

MEASURES = {"x", "y", "size", "width", "height"}
"""The orders that a few key frames decide."""


def exact_selection(
    sentence: str, candidates: Sequence[Candidate], confirmed: Collection[int]
) -> Selection | None:
    """Return the candidates that a sentence means, or None if geometry does not decide it.

    The noun must be the class itself: "the second woman" does not count all people. Doubtful
    detections of the class count only if the sure ones are too few.

    Args:
        confirmed: the indices of candidates that are sure whatever their score.
    """
    reading = parse(sentence)
    if not (reading.is_measurable and len(reading.phrases) == 1 and _is_exact(reading.phrases[0])):
        return None
    (phrase,), every = reading.phrases, enumerate(candidates)
    named = [i for i, one in every if one.cues.get("classed") and one.label == phrase.kind]
    sure = [i for i in named if candidates[i].score >= SURE_DETECTION or i in confirmed]
    members = sure if len(sure) >= phrase.least_objects else named
    objects = [candidates[i] for i in members]
    # Tracklets that no key frame shows together may be fragments of one object.
    if not sure or not any(map(all, zip(*(one.masks for one in objects), strict=True))):
        return None
    # Of three dogs, "the two dogs" is loose language, and so is "the four dogs".
    if phrase.count > len(members) or (phrase.count < len(members) and not phrase.geometry):
        return None
    found, scores = select([phrase], objects), [0.0] * len(candidates)
    for i, score in zip(members, found.scores, strict=True):
        scores[i] = score
    return Selection([members[i] for i in found.chosen], scores, found.notes)


def _is_exact(phrase: Phrase) -> bool:
    """Whether a phrase has a count, a rank or an exception, and needs nothing but its own kind."""
    is_measured = all(
        part.kind in ("", phrase.kind)
        and (not part.order or part.order.measure in MEASURES)
        and all(isinstance(one, Region) and not one.is_vague for one in part.conditions)
        for part in phrase.parts()
    )
    return is_measured and (phrase.least_objects > 1 or bool(phrase.several and phrase.exceptions))
