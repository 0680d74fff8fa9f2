"""losh_sam2: the short text says what, the long text says which, and SAM 2 tracks it."""

import sys
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from functools import partial
from math import log

import numpy as np
import torch
from scipy.special import log_softmax, softmax

from losh.media.videos import F, Video
from losh.params import ZeroShotParams
from losh.params.zero_shot import NEVER_ABSENT
from losh.runtime.progress import Progress
from losh.zero_shot.candidates import (
    CUES,
    Candidate,
    Candidates,
    Expressions,
    FoundObject,
    Rle,
    choose,
    evidence,
)
from losh.zero_shot.cues import salience, stated
from losh.zero_shot.key_frames import read_key_frames
from losh.zero_shot.mending import mend
from losh.zero_shot.networks import as_caption, load_matcher
from losh.zero_shot.prompts import Option, Prompt, Ranking
from losh.zero_shot.proposals import Proposer
from losh.zero_shot.sam2 import load_sam2
from losh.zero_shot.tracking import retrack, track
from losh.zero_shot.views import RECOGNISED, View
from losh.zero_shot.weights import find_weights, missing_weights
from losh.zero_shot.wording import recoloured, subject_of

HOPELESS = 5.0
"""An object this far behind the most salient one is not shown to SigLIP."""
LOOKS = 2
"""Views of an object that SigLIP sees."""


@dataclass(frozen=True)
class LoshSam2:
    """A Tracker that needs no training. Each network is loaded when it is first needed."""

    params: ZeroShotParams
    device: torch.device

    def start(
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """See Tracker. A sentence that nothing fits gets a note and empty masks."""
        rankings = self.propose(video, sentences)
        for ranking in rankings:
            if not ranking.fits:
                print(
                    f'note: nothing fits "{ranking.sentence}": its masks are empty', file=sys.stderr
                )
        yield from self.follow(video, [ranking.best for ranking in rankings])

    def propose(self, video: Video, sentences: Expressions) -> list[Ranking]:
        """Rank the objects that each sentence may mean, without tracking them."""
        return [
            Ranking(
                long,
                [Option(candidate.score, prompts) for candidate, prompts in found],
                fits=bool(choose([candidate for candidate, _ in found], long, "long_short")),
            )
            for (long, _), found in zip(sentences, self._rank(video, sentences), strict=True)
        ]

    def follow(
        self, video: Video[F], targets: Sequence[Option | Prompt | None]
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """Track options, boxes or points and yield as `start` does; None gets empty masks.

        Raises:
            UserError: a prompt lies outside the video.
        """
        options = [Option(1.0, (one,)) if isinstance(one, Prompt) else one for one in targets]
        objects = [option.prompts for option in options if option]
        for prompts in objects:
            prompts[0].check(video)
        tracked = iter(self._track(video, objects))
        found = [
            (one.score, next(tracked)) if one else (0, [None] * video.count) for one in options
        ]
        for t, frame in enumerate(video.frames()):
            yield frame, [FoundObject.of(score, masks[t]) for score, masks in found]

    def find(self, video: Video, sentences: Expressions) -> Candidates:
        """Return the candidates of each long expression, for any rule to choose from later.

        Those that no rule chooses have masks in key frames only, unless `track_all` is set.
        """
        ranked = dict(
            zip((long for long, _ in sentences), self._rank(video, sentences), strict=True)
        )
        candidates = {long: [candidate for candidate, _ in found] for long, found in ranked.items()}
        winners, others = [], []
        for long, found in ranked.items():
            chosen = [one for rule in CUES for one in choose(candidates[long], long, rule)]
            winners += found[:1]
            others += [pair for pair in found[1:] if self.params.track_all or pair[0] in chosen]
        done: list[tuple[Prompt, ...]] = []
        masks: list[list[Rle | None]] = []
        for group in winners, others:  # apart, or the others would widen the winners' window
            new = [prompts for _, prompts in group if prompts not in done]
            done, masks = done + new, masks + self._track(video, new)
            for candidate, prompts in group:
                candidate.masks = masks[done.index(prompts)]
        return candidates

    def _track(self, video: Video, objects: Sequence[Sequence[Prompt]]) -> list[list[Rle | None]]:
        """Track the objects that do not have a mask in every frame yet."""
        known = [_masks(prompts, video.count) for prompts in objects]
        missing = [i for i, one in enumerate(objects) if not (all(known[i]) or one in objects[:i])]
        sam, step = load_sam2(self.params, self.device), self.params.sam2_step
        tracked = track(sam, video, [objects[i] for i in missing], step)
        for i, masks in zip(missing, tracked, strict=True):
            known[i] = mend(masks, objects[i], partial(retrack, sam, video, step))
        return [known[objects.index(prompts)] for prompts in objects]

    def _rank(
        self, video: Video, sentences: Expressions
    ) -> list[list[tuple[Candidate, tuple[Prompt, ...]]]]:
        """Return each sentence's candidates with their prompts, the best first."""
        for name in missing_weights("losh_sam2", self.params):
            find_weights(name)  # all now, so that no later sentence needs the network
        frames = read_key_frames(video, self.params.key_frames)
        subjects = [subject_of(short) for _, short in sentences]
        proposed = Proposer(frames, self.params, self.device).propose(set(subjects))
        rivals = [
            self._shortlist(proposed[subject], long)
            for (long, _), subject in zip(sentences, subjects, strict=True)
        ]
        # SigLIP has nothing to decide about a lone object that may not be called absent.
        least = 2 if self.params.absent_below == NEVER_ABSENT else 1
        compared = [views for objects in rivals if len(objects) >= least for views in objects]
        shown = {_key(view): view for views in compared for view in views[:LOOKS]}
        matcher = load_matcher(self.params.matcher, self.device)
        embedded = {
            key: matcher.region(frames[view.frame].image, view.mask)
            for key, view in Progress(shown.items(), "compare", unit="region", leave=False)
        }

        def looks(objects: list[list[View]], text: str) -> np.ndarray:
            if len(objects) < least:
                return np.zeros(len(objects))
            regions = [[embedded[_key(view)] for view in views[:LOOKS]] for views in objects]
            return np.array([np.mean([matcher.logit(one, text) for one in of]) for of in regions])

        def matches(objects: list[list[View]], long: str, short: str) -> dict[str, np.ndarray]:
            # A clear view fits every colour better than a poor one, so colours compete per object.
            colour = np.zeros(len(objects))
            if len(objects) > 1 and (texts := recoloured(short)):
                colour = log_softmax([looks(objects, text) for text in texts], 0)[0]
            return {
                "long": looks(objects, long),
                "short": looks(objects, short),
                "colour": colour,
                "presence": np.maximum(*(looks(objects, as_caption(x)) for x in (long, short))),
            }

        return [
            self._weigh(objects, pair, matches(objects, *pair), video.count)
            for pair, objects in zip(sentences, rivals, strict=True)
        ]

    def _shortlist(self, objects: list[list[View]], long: str) -> list[list[View]]:
        if not objects:
            return []
        salient = salience(objects)
        placed = salient + stated(objects, long)
        behind = np.minimum(salient.max() - salient, placed.max() - placed)
        order = np.argsort(behind, kind="stable")[: self.params.max_objects]
        return [objects[i] for i in order if behind[i] < HOPELESS]

    def _weigh(
        self,
        objects: list[list[View]],
        pair: tuple[str, str],
        looks: dict[str, np.ndarray],
        count: int,
    ) -> list[tuple[Candidate, tuple[Prompt, ...]]]:
        """Turn objects into candidates, the best first.

        Args:
            looks: SigLIP's cues [N], by their names in `CUES`.
            count: frames of the video.
        """
        if not objects:
            return []
        kind = np.array([log(max(view.confidence for view in views)) for views in objects])
        table = {
            "salience": salience(objects),
            **{name: looks[name] for name in ("long", "short", "colour")},
            "long_stated": stated(objects, pair[0]),
            "short_stated": stated(objects, pair[1]),
            "presence": looks["presence"] + 2 * kind - self.params.absent_below,
        }
        cues = [{name: float(table[name][i]) for name in table} for i in range(len(objects))]
        scores = softmax([evidence(one, "long_short") for one in cues])
        found = []
        for views, score, of_object in zip(objects, scores.tolist(), cues, strict=True):
            every = [Prompt(view.frame, mask=view.mask) for view in views]
            prompts = tuple(
                prompt
                for prompt, view in zip(every, views, strict=True)
                if len(views) == count or view.likeness(views[0]) > RECOGNISED
            )
            found.append((Candidate(score, _masks(every, count), cues=of_object), prompts))
        return sorted(found, key=lambda one: -one[0].score)


def _key(view: View) -> tuple[int, str]:
    return view.frame, view.mask["counts"]


def _masks(prompts: Sequence[Prompt], count: int) -> list[Rle | None]:
    given = {prompt.frame: prompt.mask for prompt in prompts}
    return [given.get(t) for t in range(count)]
