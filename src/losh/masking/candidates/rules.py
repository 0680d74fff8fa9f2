"""Choose by hand-set rules: while a model runs, and again among stored candidates."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import log
from typing import Literal

import numpy as np
import torch
from scipy.special import log_softmax, softmax

from losh.core.params.zero_shot import NEVER_ABSENT, ZeroShotParams
from losh.masking.candidates.candidate import Candidate, Ranking
from losh.masking.candidates.cues import salience, stated
from losh.masking.candidates.key_frames import KeyFrames
from losh.masking.candidates.regions import embed
from losh.networks.pretrained.siglip import load_matcher
from losh.short_text.wording import as_caption, recoloured

ChoiceRule = Literal["long_short", "best", "union", "long", "short", "no_text"]
"""The values of evaluate.candidates."""
CUES: dict[ChoiceRule, dict[str, float]] = {
    "long_short": {"salience": 1, "long": 0.5, "short": 0.5, "colour": 1, "long_stated": 1},
    "long": {"salience": 1, "long": 1, "long_stated": 1},
    "short": {"salience": 1, "short": 1, "colour": 1, "short_stated": 1},
    "no_text": {"salience": 1},
}
"""Rule -> the weight of each cue of losh_sam2."""
CHOSEN = "chosen"
"""The cue by which a stored candidate keeps another chooser's answer: 1 or 0."""
HOPELESS = 5.0
"""An object this far behind the most salient one is not shown to SigLIP."""
LOOKS = 2
"""Regions of an object that SigLIP sees."""


@dataclass(frozen=True)
class Rules:
    """A `Chooser` of one object or none, by a weighted sum of cues from the candidates' regions."""

    params: ZeroShotParams
    device: torch.device

    def choose(
        self, sentence: tuple[str, str], candidates: Sequence[Candidate], frames: KeyFrames
    ) -> Ranking:
        """See Chooser. Hopeless candidates are left out; scores are shares of the evidence."""
        long = sentence[0]
        if not candidates:
            return Ranking(long, [], fits=False)
        rivals = self.with_cues(sentence, self.shortlist(candidates, long), frames)
        scores = softmax([evidence(one.cues, "long_short") for one in rivals])
        is_present = any(one.cues["presence"] >= 0 for one in rivals)
        return Ranking.of(long, rivals, scores, [int(scores.argmax())] if is_present else [])

    def shortlist(self, candidates: Sequence[Candidate], long: str) -> list[Candidate]:
        """Return those of one or more candidates that are worth SigLIP's time."""
        objects = [one.regions for one in candidates]
        salient = salience(objects)
        placed = salient + stated(objects, long)
        behind = np.minimum(salient.max() - salient, placed.max() - placed)
        order = np.argsort(behind, kind="stable")[: self.params.max_objects]
        return [candidates[i] for i in order if behind[i] < HOPELESS]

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
        shown = [] if is_settled else [one for regions in objects for one in regions[:LOOKS]]
        embedded = dict(zip(shown, embed(shown, frames, matcher), strict=True))

        def looks(text: str) -> np.ndarray:
            if is_settled:
                return np.zeros(1)
            logits = ([matcher.logit(embedded[one], text) for one in of[:LOOKS]] for of in objects)
            return np.array([*map(np.mean, logits)])

        # A clear region fits every colour better than a poor one, so colours compete per object.
        colour = np.zeros(len(objects))
        if len(objects) > 1 and (texts := recoloured(short)):
            colour = log_softmax([looks(text) for text in texts], 0)[0]
        kind = np.array([log(max(one.confidence for one in regions)) for regions in objects])
        match = np.maximum(looks(as_caption(long)), looks(as_caption(short)))
        table = {
            "salience": salience(objects),
            "long": looks(long),
            "short": looks(short),
            "colour": colour,
            "long_stated": stated(objects, long),
            "short_stated": stated(objects, short),
            "presence": match + 2 * kind - self.params.absent_below,
        }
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


def _fit(candidate: Candidate, long: str) -> float:
    return candidate.score * candidate.fits.get(long, 1.0)


def evidence(cues: dict[str, float], rule: ChoiceRule) -> float:
    """Return the sum of the cues that a rule reads."""
    return sum(weight * cues[name] for name, weight in CUES[rule].items())
