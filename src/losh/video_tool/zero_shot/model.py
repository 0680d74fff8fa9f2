"""From a sentence to masks in three steps: propose candidates, choose among them, follow them."""

import sys
from abc import ABC, abstractmethod
from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, ClassVar

import torch

from losh.core.media.videos import Picture, Video
from losh.core.params import ZeroShotParams
from losh.core.params.zero_shot import ChoiceRule
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.hub import model_size
from losh.core.runtime.progress import say_waiting
from losh.networks.pretrained.computing import compute_of
from losh.networks.pretrained.weights import find_weights, is_at_hand
from losh.video_tool.candidates.candidate import (
    Candidate,
    Candidates,
    Chooser,
    Expressions,
    FoundObject,
    Ranking,
    Target,
)
from losh.video_tool.candidates.key_frames import KeyFrames, read_key_frames
from losh.video_tool.candidates.trained import TrainedChooser
from losh.video_tool.chooser.inputs import words_read
from losh.video_tool.chooser.words import MOST_WORDS
from losh.video_tool.tracking.shot_boundaries import find_shots, measure_changes
from losh.video_tool.tracking.shot_tracker import ShotTracker
from losh.video_tool.zero_shot.targets import follow_candidates, follow_targets

MOST_TOKENS = {"sam3": 32, "matcher": 64, "clipseg": 77, "detector": 256}
"""Of a text, with its marks, by the key of the weights: SAM 3, SigLIP, CLIP and GroundingDINO."""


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

    def start[F: Picture](
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """See Tracker. A sentence that nothing fits gets a note and empty masks."""
        rankings = self.propose(video, sentences)
        for ranking in rankings:
            if not ranking.fits:
                how = "pass candidates(...).pick(1) to track() to take it"
                print(f"note: {ranking.nothing_fits(how)}", file=sys.stderr)
        yield from self.follow(video, [ranking.chosen for ranking in rankings])

    def propose(self, video: Video, sentences: Expressions) -> list[Ranking]:
        """Propose each sentence's candidates, and let the chooser rank them."""
        chooser = self.chooser or self.own_chooser
        with compute_of(self.params, self.device).running():
            say_waiting("finding candidates")
            proposed, frames = self.proposals(video, sentences)
            say_waiting("choosing among the candidates")
            return [chooser.choose(*pair, frames) for pair in zip(sentences, proposed, strict=True)]

    def key_frames(self, video: Video) -> KeyFrames:
        """Return the frames in which to look for objects; with `cuts`, each shot has one."""
        changes = measure_changes(video)
        shots = find_shots(video, changes) if self.params.cuts else []
        return read_key_frames(video, self.params.key_frames, shots, changes)

    def follow[F: Picture](
        self, video: Video[F], targets: Sequence[Target]
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """Track one target per sentence, and yield as `start` does.

        Raises:
            UserError: a prompt lies outside the video, or a target's prompts all exclude.
        """
        groups = self.followed(video, targets)
        for t, frame in enumerate(video.frames()):
            yield frame, [FoundObject.in_frame(group, t) for group in groups]

    def followed(self, video: Video, targets: Sequence[Target]) -> list[list[Candidate]]:
        """Return the objects of each target with their masks in every frame; see `follow`."""
        say_waiting("outlining and tracking")
        return follow_targets(ShotTracker(video, self.params, self.device), targets)

    def tracked(self, video: Video, candidates: Sequence[Candidate]) -> list[Candidate]:
        """Return copies of candidates with their masks in every frame; all share one pass."""
        return follow_candidates(ShotTracker(video, self.params, self.device), candidates)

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

    def is_cut(self, sentence: str) -> bool:
        """Whether its chooser reads only the beginning of the sentence."""
        if isinstance(self.own_chooser, TrainedChooser):
            return len(words_read(sentence)) > MOST_WORDS
        return any(self.exceeds(key, sentence) for key in {"matcher", "detector"} & {*self.weights})

    def is_prompt_cut(self, prompt: str) -> bool:
        """Whether it reads only the beginning of a short expression."""
        return self.is_cut(prompt)

    def exceeds(self, key: str, text: str) -> bool:
        """Whether a text has more tokens than the network of a key of `MOST_TOKENS` reads."""
        if len(text.encode()) + 3 <= MOST_TOKENS[key]:  # a token has a byte, but for the marks
            return False
        tokenizer = _tokenizer(getattr(self.params, key))
        count = len(tokenizer(text.lower(), verbose=False)["input_ids"])
        return count > min(MOST_TOKENS[key], tokenizer.model_max_length)

    def download_size(self, search: bool = True) -> int:
        """Return the bytes that the first video will download; without a search, SAM 2's."""
        return download_size(self.name if search else "sam2", self.params)


@lru_cache(maxsize=2)
def _tokenizer(name: str) -> Any:
    from transformers import AutoTokenizer, PretrainedConfig

    # The model's own configuration would log complaints about ids that it never uses.
    return find_weights(name).load(AutoTokenizer, config=PretrainedConfig())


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
