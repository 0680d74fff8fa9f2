"""The hand-set rules: their cues, in units of log odds, and the choice by a weighted sum of them.

They choose while a model runs, again among stored candidates, and among a picture's detections.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import log
from typing import Any

import numpy as np
import torch
from scipy.special import log_softmax, softmax

from losh.core.params.zero_shot import NEVER_ABSENT, ChoiceRule, ZeroShotParams
from losh.video_tool.candidates.candidate import CHOSEN, Candidate, Ranking
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.proposals import SURE_CLASS
from losh.video_tool.candidates.regions import NOISE, Region, embed
from losh.video_tool.pretrained.siglip import load_matcher
from losh.video_tool.words.classes import class_of
from losh.video_tool.words.noun_phrases import subject_of
from losh.video_tool.words.wording import as_caption, heading_of, is_still, places_of, recoloured

Objects = Sequence[Sequence[Region]]
"""The regions of each object."""
CUES: dict[ChoiceRule, dict[str, float]] = {
    "long_short": {"salience": 1, "long": 0.5, "short": 0.5, "colour": 1, "long_stated": 1},
    "long": {"salience": 1, "long": 1, "long_stated": 1},
    "short": {"salience": 1, "short": 1, "colour": 1, "short_stated": 1},
    "no_text": {"salience": 1},
}
"""Rule -> the weight of each cue of losh_sam2."""
MAX_SALIENCE_GAP = 5.0
"""An object this far behind the most salient one is not shown to SigLIP."""
CROPS = 2
"""Regions of an object that SigLIP sees."""
STATED_WEIGHT = 5.0
"""Weight of a position or a direction that the sentence states."""
CLEARLY = 0.2
"""Share of the frame by which two positions clearly differ."""


@dataclass(frozen=True)
class Rules:
    """A `Chooser` of one object or none, by a weighted sum of cues from the candidates' regions."""

    params: ZeroShotParams
    device: torch.device

    def choose(
        self, sentence: tuple[str, str], candidates: Sequence[Candidate], frames: KeyFrames
    ) -> Ranking:
        """See Chooser. Only the `shortlist` is ranked; scores are shares of the evidence."""
        long = sentence[0]
        if not candidates:
            return Ranking(long, [], fits=False)
        shortlisted = self.with_cues(sentence, self.shortlist(candidates, long), frames)
        scores = softmax([evidence(one.cues, "long_short") for one in shortlisted])
        is_present = any(one.cues["presence"] >= 0 for one in shortlisted)
        return Ranking.of(long, shortlisted, scores, [int(scores.argmax())] if is_present else [])

    def shortlist(self, candidates: Sequence[Candidate], long: str) -> list[Candidate]:
        """Return those of one or more candidates that are worth SigLIP's time."""
        objects = [one.regions for one in candidates]
        salient = salience(objects)
        placed = salient + stated(objects, long)
        behind = np.minimum(salient.max() - salient, placed.max() - placed)
        order = np.argsort(behind, kind="stable")[: self.params.max_objects]
        return [candidates[i] for i in order if behind[i] < MAX_SALIENCE_GAP]

    def with_cues(
        self, sentence: tuple[str, str], candidates: Sequence[Candidate], frames: KeyFrames
    ) -> list[Candidate]:
        """Return copies of one or more candidates, with the cues of `CUES` and `presence`.

        `presence` is above 0 if the sentence fits the candidate at all.
        """
        (long, short), objects = sentence, [one.regions for one in candidates]
        # SigLIP has nothing to decide about a lone object that may not be called absent.
        is_settled = len(objects) == 1 and self.params.absent_below == NEVER_ABSENT
        matcher = load_matcher(self.params.matcher, self.device)
        shown = [] if is_settled else [one for regions in objects for one in regions[:CROPS]]
        embedded = dict(zip(shown, embed(shown, frames, matcher), strict=True))

        def matches(text: str) -> np.ndarray:
            if is_settled:
                return np.zeros(1)
            logits = ([matcher.logit(embedded[one], text) for one in of[:CROPS]] for of in objects)
            return np.array([*map(np.mean, logits)])

        # A clear region fits every colour better than a poor one, so colours compete per object.
        colour = np.zeros(len(objects))
        if len(objects) > 1 and (texts := recoloured(short)):
            colour = log_softmax([matches(text) for text in texts], 0)[0]
        kind = np.array([log(max(one.confidence for one in regions)) for regions in objects])
        match = np.maximum(matches(as_caption(long)), matches(as_caption(short)))
        table = _cues(sentence, objects, matches(long), matches(short), colour)
        table["presence"] = match + 2 * kind - self.params.absent_below
        return [
            replace(one, cues={name: float(table[name][i]) for name in table})
            for i, one in enumerate(candidates)
        ]


class BestFit:
    """A `Chooser` of the highest product of a candidate's own score and its `fits` (ours)."""

    def choose(
        self, sentence: tuple[str, str], candidates: Sequence[Candidate], frames: KeyFrames
    ) -> Ranking:
        """See Chooser. The scores stay those of the proposing model."""
        long, fits = sentence[0], [_fit(one, sentence[0]) for one in candidates]
        chosen = [int(np.argmax(fits))] if candidates else []
        return Ranking.of(long, candidates, [one.score for one in candidates], chosen)


def choose(candidates: list[Candidate], long: str, rule: ChoiceRule) -> list[Candidate]:
    """Choose again among candidates that were scored before; none where nothing was found.

    `union`: all of them. `best`: the one with the highest score. `long_short`: that of the highest
    product of its score and of how well the long expression fits (ours). Candidates with cues are
    chosen by those, unless a chooser has set `fits`; under `long_short` one must be present.
    """
    if rule == "union" or not candidates:
        return candidates
    cues = {} if long in candidates[0].fits else candidates[0].cues
    if rule == "long_short" and CHOSEN in cues:
        return [one for one in candidates if one.cues[CHOSEN]]
    if rule in CUES and "presence" in cues:
        if rule == "long_short" and all(one.cues["presence"] < 0 for one in candidates):
            return []
        return [max(candidates, key=lambda candidate: evidence(candidate.cues, rule))]
    weigh = rule == "long_short"
    return [max(candidates, key=lambda one: _fit(one, long) if weigh else one.score)]


def best_in_picture(
    sentence: tuple[str, str], regions: Sequence[Region], matches: np.ndarray
) -> int:
    """Return the index of the detection that `long_short` chooses; never none.

    As in a video, a sure detection of the subject's class rules out the other classes.

    Args:
        matches: [3, N], the cues `long`, `short` and `colour` of the regions.
    """
    name = class_of(subject_of(sentence[1]), {one.label for one in regions})
    is_sure = any(one.label == name and one.confidence >= SURE_CLASS for one in regions)
    kept = [i for i, one in enumerate(regions) if one.label == name or not is_sure]
    cues = _cues(sentence, [[regions[i]] for i in kept], *matches[:, kept])
    return kept[int(np.argmax(evidence(cues, "long_short")))]


def _fit(candidate: Candidate, long: str) -> float:
    return candidate.score * candidate.fits.get(long, 1.0)


def evidence(cues: dict[str, Any], rule: ChoiceRule) -> float:
    """Return the sum of the cues that a rule reads."""
    return sum(weight * cues[name] for name, weight in CUES[rule].items())


def _cues(
    sentence: tuple[str, str], objects: Objects, *matches: np.ndarray
) -> dict[str, np.ndarray]:
    """Return the cues of `CUES`, given those that SigLIP sees: `long`, `short` and `colour`."""
    return {
        "salience": salience(objects),
        **dict(zip(("long", "short", "colour"), matches, strict=True)),
        "long_stated": stated(objects, sentence[0]),
        "short_stated": stated(objects, sentence[1]),
    }


def salience(objects: Objects) -> np.ndarray:
    """Return how likely each object is meant, whatever is said: sure, large, lasting and moving."""
    lasting = [
        np.logaddexp.reduce([region.visibility for region in regions]) for regions in objects
    ]
    return np.array(lasting) + _log_speed(objects)


def stated(objects: Objects, expression: str) -> np.ndarray:
    """Return how well each object has the position and the motion that an expression states."""
    x, y = _mean(objects, "centre").T
    extent = np.sqrt(_mean(objects, "area"))
    # Each is positive where the word is true of the frame, and grows as it gets truer.
    measures = {"left": 0.4 - x, "right": x - 0.6, "top": 0.4 - y, "bottom": y - 0.6}
    measures |= {"middle": 0.1 - abs(x - 0.5), "near": extent, "far": 0.25 - extent}
    salient, evidence = salience(objects), np.zeros(len(objects))
    weights = np.exp((salient - salient.max()) / 3)
    for place, sign in places_of(expression).items():
        # Penalties only: a bonus would go to any bystander at the edge.
        measure = measures[place] / CLEARLY * sign
        outdone = (weights * np.tanh(measure[None] - measure[:, None])).max(1)
        evidence -= STATED_WEIGHT * (outdone + np.tanh(np.maximum(-measure, 0)))
    direction = _mean(objects, "rightward") / (_mean(objects, "speed") + NOISE)
    evidence += STATED_WEIGHT * heading_of(expression) * direction
    return evidence - 2 * _log_speed(objects) * is_still(expression)


def _log_speed(objects: Objects) -> np.ndarray:
    return np.log1p(_mean(objects, "speed") / NOISE)


def _mean(objects: Objects, measure: str) -> np.ndarray:
    return np.array(
        [np.mean([getattr(region, measure) for region in regions], 0) for regions in objects]
    )
