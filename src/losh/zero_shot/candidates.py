"""Candidates: objects that fit a prompt, followed through a video, and which of them counts."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable, Generator, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import cv2
import numpy as np
from pycocotools import mask as coco_mask

from losh.errors import UserError
from losh.media.decoding import encode_mask
from losh.media.videos import F, StoredVideo, Video
from losh.runtime.files import atomic_write, quoted, read_json

if TYPE_CHECKING:
    from losh.inference.interface import Tracker

Rle = dict[str, Any]
"""COCO compressed run-length code: {"size": [H, W], "counts": str}."""
Rule = Literal["long_short", "best", "union", "long", "short", "no_text"]
Expressions = Sequence[tuple[str, str]]
"""(long, short) expressions."""

CUES: dict[Rule, dict[str, float]] = {
    "long_short": {"salience": 1, "long": 0.5, "short": 0.5, "colour": 1, "long_stated": 1},
    "long": {"salience": 1, "long": 1, "long_stated": 1},
    "short": {"salience": 1, "short": 1, "colour": 1, "short_stated": 1},
    "no_text": {"salience": 1},
}
"""Rule -> the weight of each cue of losh_sam2."""


@dataclass
class Candidate:
    """An object that fits a prompt."""

    score: float
    """How well it fits, by the model that found it, 0 to 1."""
    masks: list[Rle | None]
    """Of every frame; None where the object is not seen."""
    fits: dict[str, float] = field(default_factory=dict)
    """Long expression -> how well it fits, 0 to 1. Empty where there is no other candidate."""
    cues: dict[str, float] = field(default_factory=dict)
    """losh_sam2's evidence by the names in `CUES`, and `presence`: above 0 if it fits at all."""


Candidates = dict[str, list[Candidate]]
"""Prompt -> its candidates."""


@dataclass(frozen=True)
class FoundObject:
    """A sentence's object in one frame, as `losh.media.videos.TrackedObject`."""

    score: float
    rles: list[Rle]
    """One, or several whose union is the object; empty where nothing is found."""

    @classmethod
    def of(cls, score: float, mask: Rle | None) -> FoundObject:
        """Return the object of one mask; without a mask its score is 0."""
        return cls(score, [mask]) if mask else cls(0.0, [])

    def mask(self, size: tuple[int, int]) -> np.ndarray:
        """Return the mask at any size: bool [H, W]."""
        if not self.rles:
            return np.zeros(size, bool)
        mask = coco_mask.decode(coco_mask.merge(self.rles))
        return cv2.resize(mask, size[::-1], interpolation=cv2.INTER_NEAREST).astype(bool)

    def probability(self, size: tuple[int, int]) -> np.ndarray:
        """Return 0 outside and above 0.5 inside: where objects overlap, the higher score wins."""
        return self.mask(size) * np.float32(0.5 + self.score / 2)

    def stream_masks(self, size: tuple[int, int]) -> np.ndarray:
        """Return the mask as the one of a single stream: bool [1, H, W]."""
        return self.mask(size)[None]


@dataclass(frozen=True)
class CandidateTracker:
    """A `losh.media.videos.Tracker` that chooses among candidates."""

    find: Callable[[Video, Expressions], Candidates]
    """Finds the candidates of a video, or reads them."""
    prompt: Literal["long", "short"]
    """Which expression they were looked for by."""
    rule: Rule
    chooser: Tracker | None = None
    """Its mask of the long expression says how well a candidate fits, in place of `fits`."""
    all_tracked: bool = True
    """False if the candidates that no rule chooses have masks in key frames only."""

    def start(
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """See Tracker."""
        if not self.all_tracked and (self.rule == "union" or self.chooser is not None):
            raise UserError(
                "evaluate.chooser and evaluate.candidates: union need every candidate's masks",
                "Set zero_shot.track_all to true",
            )
        candidates = self.find(video, sentences)
        if self.chooser is not None and self.rule == "long_short":
            self._compare(self.chooser, video, sentences, candidates)
        chosen = [
            choose(candidates[prompt_of(pair, self.prompt)], pair[0], self.rule)
            for pair in sentences
        ]
        for t, frame in enumerate(video.frames()):
            yield (
                frame,
                [
                    FoundObject(
                        max((candidate.score for candidate in objects), default=0.0),
                        [rle for candidate in objects if (rle := candidate.masks[t])],
                    )
                    for objects in chosen
                ],
            )

    def _compare(
        self, chooser: Tracker, video: Video, sentences: Expressions, candidates: Candidates
    ) -> None:
        """Set `fits` to the mean IoU, over the frames, of a candidate and the chooser's object."""
        for pair in sentences:
            for candidate in candidates[prompt_of(pair, self.prompt)]:
                candidate.fits[pair[0]] = 0.0
        for t, (_, objects) in enumerate(chooser.start(video, sentences)):
            for pair, chosen in dict(zip(sentences, objects, strict=True)).items():
                for candidate in candidates[prompt_of(pair, self.prompt)]:
                    if (rle := candidate.masks[t]) and (other := encode(chosen.mask(rle["size"]))):
                        overlap = float(coco_mask.iou([rle], [other], [0])[0, 0])
                        candidate.fits[pair[0]] += overlap / video.count


def stored_candidates(folder: Path, rule: Rule) -> CandidateTracker | None:
    """Return the tracker of a dataset's candidates (data/candidates/<name>).

    None if no zero-shot model was run.
    """
    path = folder / "index.json"
    index: Any = read_json(path, "dvc repro") if path.is_file() else {"model": None}
    if index["model"] is None:
        return None
    if rule in CUES and rule != "long_short" and index["model"] != "losh_sam2":
        raise UserError(
            f"evaluate.candidates: {rule} is a rule of losh_sam2, not of {index['model']}",
            "Use long_short, best or union",
        )

    def read(video: Video, sentences: Expressions) -> Candidates:
        assert isinstance(video, StoredVideo)
        return read_candidates(folder / f"{quoted(video.name)}.json.gz")

    return CandidateTracker(read, index["prompt"], rule, all_tracked=index.get("all_tracked", True))


def prompt_of(expressions: tuple[str, str], prompt: str) -> str:
    """Return the expression of a (long, short) pair by which objects are looked for."""
    return expressions[prompt == "short"]


def choose(candidates: list[Candidate], long: str, rule: Rule) -> list[Candidate]:
    """Return the candidates that together are the object; none where nothing was found.

    `union`: all of them. `best`: the one with the highest score. `long_short`: that of the highest
    product of its score and of how well the long expression fits (ours). Candidates with cues are
    chosen by those, unless a chooser has set `fits`; under `long_short` one must be present.
    """
    if rule == "union" or not candidates:
        return candidates
    if rule in CUES and candidates[0].cues and long not in candidates[0].fits:
        if rule == "long_short" and all(one.cues["presence"] < 0 for one in candidates):
            return []
        return [max(candidates, key=lambda candidate: evidence(candidate.cues, rule))]
    weigh = rule == "long_short"
    return [
        max(
            candidates,
            key=lambda candidate: candidate.score * (candidate.fits.get(long, 1.0) if weigh else 1),
        )
    ]


def evidence(cues: dict[str, float], rule: Rule) -> float:
    """Return the sum of the cues that a rule reads."""
    return sum(weight * cues[name] for name, weight in CUES[rule].items())


def decode(mask: Rle) -> np.ndarray:
    """Decode a mask to bool [H, W]."""
    return coco_mask.decode(mask).astype(bool)


def box_of(mask: Rle) -> tuple[float, float, float, float]:
    """Return a mask's left, top, right and bottom in pixels."""
    left, top, width, height = coco_mask.toBbox(mask).tolist()
    return left, top, left + width, top + height


def encode(mask: np.ndarray) -> Rle | None:
    """Encode a mask, bool [H, W]; None if it is empty."""
    return encode_mask(mask) if mask.any() else None


def write_candidates(path: Path, candidates: Candidates) -> None:
    """Write a video's candidates as compressed JSON; equal ones give equal bytes."""
    values = {
        prompt: [asdict(candidate) for candidate in candidates[prompt]]
        for prompt in sorted(candidates)
    }
    with atomic_write(path) as part:
        part.write_bytes(gzip.compress(json.dumps(values).encode(), mtime=0))


def read_candidates(path: Path) -> Candidates:
    """Read what `write_candidates` wrote."""
    values = json.loads(gzip.decompress(path.read_bytes()))
    return {
        prompt: [Candidate(**candidate) for candidate in values_of_prompt]
        for prompt, values_of_prompt in values.items()
    }
