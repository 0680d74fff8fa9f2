"""The one candidate type, a sentence's ranking of them, and who makes that ranking.

Nothing slow is imported: `losh predict` reads this before it checks its arguments.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Protocol

import numpy as np

from losh.core.media.masks import Rle, area, decode, encode_mask, union
from losh.core.media.resizing import resize_mask
from losh.core.media.videos import Size
from losh.errors import UserError
from losh.video_tool.pretrained.prompts import DetectionPrompt, Prompt

if TYPE_CHECKING:
    from losh.video_tool.candidates.key_frames import KeyFrames
    from losh.video_tool.candidates.regions import Region
    from losh.video_tool.pretrained.detectors import Detection

Expressions = Sequence[tuple[str, str]]
"""(long, short) expressions."""
ONE_OF_ALL = "one_of_all"
"""The cue of chosen candidates that together are all of their class: how many they are."""
CHOSEN = "chosen"
"""The cue by which a stored candidate keeps another chooser's answer: 1 or 0."""


@dataclass
class Candidate:
    """An object that a sentence may mean."""

    score: float
    """0 to 1: the proposing model's confidence, and in a `Ranking` the chooser's score."""
    masks: list[Rle | None]
    """Of every frame; None where the object is not seen, or is yet to be followed."""
    fits: dict[str, float] = field(default_factory=dict)
    """Long expression -> how well it fits, 0 to 1. Empty where there is no other candidate."""
    cues: dict[str, float] = field(default_factory=dict)
    """The chooser's evidence, by name."""
    regions: "tuple[Region, ...]" = field(default=(), compare=False, repr=False)
    """What was detected of it in key frames, the clearest first. Not stored."""
    prompts: tuple[Prompt, ...] = ()
    """Where SAM 2 starts to follow it. Empty if `masks` is its whole track. Not stored."""
    confidences: dict[int, float] = field(default_factory=dict, compare=False, repr=False)
    """By frame, 0 to 1: SAM 2's confidence in the masks that it has followed. Not stored."""
    detections: "Mapping[int, Sequence[Detection]]" = field(
        default_factory=dict, compare=False, repr=False
    )
    """Of a plural's candidate, all that the class detector found, by key frame. Not stored."""

    @classmethod
    def of(cls, regions: "Sequence[Region]", count: int) -> Candidate:
        """Return the object that regions show, the clearest first, in a video of `count` frames."""
        masks = {region.frame: region.mask for region in regions}
        prompts = tuple(
            DetectionPrompt(
                one.frame,
                mask=one.mask,
                detected=one.detected,
                neighbours=one.neighbours,
                distractors=one.distractors,
            )
            for one in regions
        )
        score = max(region.confidence for region in regions)
        return cls(score, [*map(masks.get, range(count))], regions=tuple(regions), prompts=prompts)

    @property
    def label(self) -> str:
        """The class or phrase with the most confidence over its regions; empty if it has none."""
        votes = votes_of(self.regions)
        return max(votes, key=votes.__getitem__, default="")

    @property
    def frame(self) -> int:
        """The frame in which it is clearest, or else largest."""
        if self.prompts:
            return self.prompts[0].frame
        return int(np.argmax([area(mask) if mask else 0 for mask in self.masks]))

    @property
    def mask(self) -> Rle | None:
        """Its mask in that frame; None if no frame shows it."""
        return self.prompts[0].mask if self.prompts else self.masks[self.frame]


def votes_of(regions: "Sequence[Region]") -> dict[str, float]:
    """Return the sum of the regions' confidences by their labels."""
    votes: dict[str, float] = {}
    for region in regions:
        votes[region.label] = votes.get(region.label, 0) + region.confidence
    return votes


Candidates = dict[str, list[Candidate]]
"""Expression -> the candidates that were looked for by it."""
Target = Candidate | Prompt | Sequence[Candidate | Prompt] | None
"""What is followed for a sentence. Several candidates give their union, None empty masks.

Prompts correct the candidates beside them. Without any, they all describe one object.
"""


@dataclass(frozen=True)
class Ranking:
    """A sentence's candidates, and which of them are chosen: one, several or none."""

    sentence: str
    options: list[Candidate]
    """The chosen ones first, then by falling score."""
    fits: bool
    """Whether the sentence describes anything in the video."""
    count: int = 1
    """How many objects it describes, if it fits."""

    @classmethod
    def of(
        cls,
        sentence: str,
        candidates: Sequence[Candidate],
        scores: Sequence[float],
        chosen: Collection[int],
    ) -> Ranking:
        """Rank copies of candidates with new scores; `chosen` holds indices of `candidates`."""
        order = sorted(range(len(candidates)), key=lambda i: (i not in chosen, -scores[i]))
        options = [replace(candidates[i], score=float(scores[i])) for i in order]
        return cls(sentence, options, len(chosen) > 0, max(len(chosen), 1))

    @property
    def chosen(self) -> list[Candidate]:
        """The options that together are what the sentence describes."""
        return self.options[: self.count] if self.fits else []

    @property
    def best(self) -> Candidate | None:
        """The first option, or None if nothing fits."""
        return self.options[0] if self.fits else None

    def nothing_fits(self, how: str) -> str:
        """Say that the masks are empty, which option is nearest, and `how` to take it."""
        if not self.options:
            return f'nothing fits "{self.sentence}" (no object was found): its masks are empty'
        nearest = self.options[0]
        about = ", ".join(filter(None, (nearest.label, f"score {nearest.score:.2f}")))
        return (
            f'nothing fits "{self.sentence}": its masks are empty. '
            f"The nearest is candidate 1 ({about}); {how}"
        )

    def pick(self, number: int) -> Candidate:
        """Return an option by its number, counted from 1.

        Raises:
            UserError: there is no such option.
        """
        if not 1 <= number <= len(self.options):
            advice = f"Pick from 1 to {len(self.options)}" if self.options else "Give a box"
            raise UserError(f'"{self.sentence}" has no candidate {number}', advice)
        return self.options[number - 1]


class Chooser(Protocol):
    """The second step: which candidates a sentence means."""

    def choose(
        self, sentence: tuple[str, str], candidates: Sequence[Candidate], frames: "KeyFrames"
    ) -> Ranking:
        """Score the candidates and choose among them; `Ranking.of` builds the answer.

        Args:
            sentence: its long and short expression.
            candidates: none or more. Other sentences share them, so they must not be changed.
            frames: in which their regions lie; `regions.embed` gives SigLIP's embeddings.
        """


@dataclass(frozen=True)
class FoundObject:
    """A sentence's object in one frame, as `losh.inference.interface.TrackedObject`."""

    score: float
    rles: list[Rle]
    """One, or several whose union is the object; empty where nothing is found."""
    priority: float | None = None
    """Decides overlaps in place of `score`, so that they do not flicker: the chooser's score."""
    parts: tuple[FoundObject, ...] = field(default=(), compare=False)
    """Of a union of candidates, each by itself. One that is absent keeps its place."""
    starting: list[Rle] | None = field(default=None, compare=False, kw_only=True)
    """The masks of the candidates whose tracks start in this frame, if they are stored."""
    is_start: bool = field(default=False, compare=False, kw_only=True)
    """Whether the first chosen one is among them."""

    @classmethod
    def of(cls, score: float, mask: Rle | None) -> FoundObject:
        """Return the object of one mask; without a mask its score is 0."""
        return cls(score, [mask]) if mask else cls(0.0, [])

    @classmethod
    def in_frame(cls, candidates: Sequence[Candidate], t: int) -> FoundObject:
        """Return the union of candidates in frame `t`, with the highest of their scores.

        A candidate that SAM 2 follows from prompts has SAM 2's confidence, and 0 where it is lost.
        """
        seen = [one for one in candidates if one.masks[t] or not one.prompts]
        return cls(
            max((one.confidences.get(t, one.score) for one in seen), default=0.0),
            [rle for one in candidates if (rle := one.masks[t])],
            max((one.score for one in seen if one.confidences), default=None),
            tuple(cls.in_frame([one], t) for one in candidates) if len(candidates) > 1 else (),
        )

    def mask(self, size: Size) -> np.ndarray:
        """Return the mask at any size: bool [H, W]."""
        if not self.rles:
            return np.zeros(size, bool)
        return resize_mask(decode(union(self.rles)), size)

    def probability(self, size: Size) -> np.ndarray:
        """Return 0 outside and above 0.5 inside: where objects overlap, the higher score wins."""
        rank = self.score if self.priority is None else self.priority
        return self.mask(size) * np.float32(0.5 + rank / 2)

    def stream_masks(self, size: Size) -> np.ndarray:
        """Return the mask as the one of a single stream: bool [1, H, W]."""
        return self.mask(size)[None]

    def objects(self, size: Size) -> list[Rle]:
        """See CandidateObject."""
        return [_at_size(one.rles, size) for one in self.parts or [self] if one.rles]

    def first_outlines(self, size: Size) -> list[Rle] | None:
        """See CandidateObject."""
        return self.starting and [_at_size([mask], size) for mask in self.starting]


def _at_size(rles: list[Rle], size: Size) -> Rle:
    mask = union(rles) if rles[1:] else rles[0]
    return mask if tuple(mask["size"]) == size else encode_mask(resize_mask(decode(mask), size))
