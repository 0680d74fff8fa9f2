"""From a sentence to masks in three steps: propose candidates, choose among them, follow them."""

import sys
from abc import ABC, abstractmethod
from collections.abc import Generator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, ClassVar

import torch

from losh.candidates.candidate import (
    Candidate,
    Candidates,
    Chooser,
    Expressions,
    FoundObject,
    Ranking,
    Target,
)
from losh.candidates.key_frames import KeyFrames
from losh.candidates.rules import ChoiceRule
from losh.errors import UserError
from losh.media.masks import Rle
from losh.media.videos import F, Video
from losh.params import ZeroShotParams
from losh.pretrained.prompts import Prompt
from losh.pretrained.sam2 import load_sam2
from losh.pretrained.weights import is_at_hand
from losh.runtime.hub import model_size
from losh.tracking.clicks import apply_clicks
from losh.tracking.correcting import correct, share_out
from losh.tracking.mending import mend
from losh.tracking.track import images_of, retrack, track
from losh.zero_shot import MODELS


@dataclass(frozen=True)
class CandidateModel(ABC):
    """A `Tracker` with candidates. Each network is loaded when it is first needed.

    A model says how it proposes and what it can do. Choosing and following are the same for all.
    """

    params: ZeroShotParams
    device: torch.device
    chooser: Chooser | None = None
    """None: the model's `own_chooser`."""
    name: str = field(kw_only=True)
    """Of `MODELS`."""

    rules: ClassVar[tuple[ChoiceRule, ...]] = ("long_short", "best", "union")
    """The values of evaluate.candidates that can choose among its stored candidates."""
    needs_neighbours: ClassVar[bool] = True
    """Whether a dataset's frames between the annotated ones must be searched too."""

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
        yield from self.follow(video, [ranking.chosen for ranking in rankings])

    def propose(self, video: Video, sentences: Expressions) -> list[Ranking]:
        """Propose each sentence's candidates, and let the chooser rank them."""
        proposed, frames = self.proposals(video, sentences)
        chooser = self.chooser or self.own_chooser
        return [chooser.choose(*pair, frames) for pair in zip(sentences, proposed, strict=True)]

    def follow(
        self, video: Video[F], targets: Sequence[Target]
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """Track one target per sentence, and yield as `start` does.

        Raises:
            UserError: a prompt lies outside the video, or a target's prompts all exclude.
        """
        parts = [_parts_of(target, video) for target in targets]
        groups = [candidates for candidates, _ in parts]
        tracked = iter(self.tracked(video, [one for group in groups for one in group]))
        groups = [
            self._corrected(video, [next(tracked) for _ in group], clicks)
            for group, clicks in parts
        ]
        for t, frame in enumerate(video.frames()):
            yield frame, [FoundObject.in_frame(group, t) for group in groups]

    def tracked(self, video: Video, candidates: Sequence[Candidate]) -> list[Candidate]:
        """Return copies of candidates with their masks in every frame; all share one pass."""
        objects = [one.prompts for one in candidates if one.prompts]
        objects = [prompts for i, prompts in enumerate(objects) if prompts not in objects[:i]]
        for prompts in objects:
            prompts[0].check(video)
        given = [{prompt.frame: prompt.mask for prompt in prompts} for prompts in objects]
        masks = [[*map(of_object.get, range(video.count))] for of_object in given]
        if missing := [i for i, of_object in enumerate(masks) if not all(of_object)]:
            sam, step = load_sam2(self.params, self.device), self.params.sam2_step
            tracks = track(sam, video, [objects[i] for i in missing], step)
            for i, rough in zip(missing, tracks, strict=True):
                masks[i] = mend(rough, objects[i], partial(retrack, sam, video, step))
        return [
            replace(one, masks=masks[objects.index(one.prompts)]) if one.prompts else one
            for one in candidates
        ]

    def _corrected(
        self, video: Video, candidates: list[Candidate], clicks: Sequence[Prompt]
    ) -> list[Candidate]:
        """Return tracked candidates after a user's prompts."""
        if not clicks:
            return candidates
        sam = load_sam2(self.params, self.device)
        follow = partial(retrack, sam, video, self.params.sam2_step)

        def apply(mask: Rle | None, given: Sequence[Prompt]) -> Rle | None:
            (image,) = images_of(video, range(given[0].frame, given[0].frame + 1))
            return apply_clicks(sam, image, mask, given)

        shares = share_out(clicks, [one.masks for one in candidates])
        return [
            replace(one, masks=correct(one.masks, share, apply, follow, one.prompts))
            for one, share in zip(candidates, shares, strict=True)
        ]

    @abstractmethod
    def proposals(
        self, video: Video, sentences: Expressions
    ) -> tuple[list[list[Candidate]], KeyFrames]:
        """Return each sentence's candidates, and the key frames in which their regions lie."""

    @abstractmethod
    def find(self, video: Video, sentences: Expressions) -> Candidates:
        """Return the candidates that the stage stores, for any of `rules` to choose from later."""

    @property
    @abstractmethod
    def own_chooser(self) -> Chooser:
        """Chooses unless `chooser` is given."""

    @property
    def index(self) -> dict[str, Any]:
        """What index.json says of the candidates that `find` returns."""
        return {"prompt": self.params.prompt}

    @property
    def reads_short(self) -> bool:
        """Whether the short expression affects the masks."""
        return self.params.prompt == "short"

    @property
    def weights(self) -> dict[str, str]:
        """The names of its weights, by their parameters."""
        return {key: getattr(self.params, key) for key in MODELS[self.name]}

    @property
    def description(self) -> str:
        """One line about the weights."""
        names = (name.partition("@")[0] for name in self.weights.values() if name)
        return f"{self.name} ({', '.join(names)})"

    def download_size(self, search: bool = True) -> int:
        """Return the bytes that the first video will download; without a search, SAM 2's."""
        return download_size(self.name if search else "sam2", self.params)


def missing_weights(model: str, params: ZeroShotParams) -> list[str]:
    """Return the hub names that a model of `MODELS`, or `sam2` alone, has yet to download."""
    names = [getattr(params, key) for key in MODELS.get(model, (model,))]
    return [name for name in names if not is_at_hand(name)]


def download_size(model: str, params: ZeroShotParams) -> int:
    """Return the bytes of `missing_weights`; the hub is asked only if there are any.

    Raises:
        UserError: see `model_size`.
    """
    return sum(map(model_size, missing_weights(model, params)))


def _parts_of(target: Target, video: Video) -> tuple[list[Candidate], list[Prompt]]:
    """Return what is tracked first, and the prompts that correct it."""
    parts = [target] if isinstance(target, Candidate | Prompt) else list(target or ())
    candidates = [part for part in parts if isinstance(part, Candidate)]
    clicks = [part for part in parts if isinstance(part, Prompt)]
    for click in clicks:
        click.check(video)
    if candidates or not clicks:
        return candidates, clicks
    first = next((click for click in clicks if not click.exclude), None)
    if first is None:
        raise UserError("all points exclude", "Also give an option, a box or a point on the object")
    return [Candidate(1.0, [], prompts=(first,))], clicks if len(clicks) > 1 else []
