"""Types and functions of zero-shot models that earlier releases offered under other names."""

from collections.abc import Callable, Generator, Mapping, Sequence
from functools import lru_cache
from typing import Any, Protocol, runtime_checkable

import numpy as np
import torch

from losh.core.media.masks import Rle, box_iou, box_of, share_within
from losh.core.media.videos import F, Video
from losh.core.params import ZeroShotParams
from losh.inference.interface import TrackedObject
from losh.inference.segmenter import Segmenter
from losh.video_tool.candidates.candidate import Candidate, Expressions, Ranking, Target
from losh.video_tool.candidates.regions import Region, region_of
from losh.video_tool.candidates.rules import ChoiceRule
from losh.video_tool.pretrained import grounding_dino
from losh.video_tool.pretrained.prompts import Outline, Prompt, Sighting
from losh.video_tool.tracking.correcting import Masks
from losh.video_tool.tracking.instances import stretches_of
from losh.video_tool.tracking.mending import Follow
from losh.video_tool.tracking.pictures import colours_under
from losh.video_tool.tracking.thresholds import JOINED, STRANGER
from losh.video_tool.tracking.track import images_of
from losh.video_tool.zero_shot.find import make_model
from losh.video_tool.zero_shot.finders import judge

View, view_of, Rule, live_tracker = Region, region_of, ChoiceRule, make_model
FILLED = 0.9
"""IoU of boxes from which a mask has all the parts of an object."""


class _AnyCandidate(type):
    def __instancecheck__(cls, instance: Any) -> bool:
        return isinstance(instance, Candidate)


class Option(Candidate, metaclass=_AnyCandidate):
    """A candidate that is given by its prompts."""

    def __init__(self, score: float, prompts: tuple[Prompt, ...], **others: Any) -> None:
        super().__init__(score, prompts=prompts, **({"masks": []} | others))


@runtime_checkable
class Correctable(Protocol):
    """A tracker with the two public steps of a `CandidateModel`."""

    def propose(self, video: Video, sentences: Expressions) -> list[Ranking]: ...

    def follow(
        self, video: Video[F], targets: Sequence[Target]
    ) -> Generator[tuple[F, Sequence[TrackedObject]]]: ...


class Detector(grounding_dino.Detector):
    """GroundingDINO with `judge` as a method."""

    def judge(
        self, images: Mapping[int, np.ndarray], candidates: Sequence[Candidate], expression: str
    ) -> None:
        judge(self, images, candidates, expression)


load_detector = lru_cache(maxsize=1)(Detector)


class ZeroShotSegmenter(Segmenter):
    """What `make_segmenter` returns for a zero-shot model's name."""

    def __init__(self, name: str, params: ZeroShotParams, device: torch.device) -> None:
        model = make_model(name, params, device)
        super().__init__(model, model.description, model.reads_short)
        self.name, self.params = name, params


def without_strangers(video: Video, masks: Masks, prompts: Sequence[Prompt]) -> list[Rle | None]:
    """Empty the stretches of a track that hold no prompt and lack the object's colours."""
    kept, prompted = list(masks), {prompt.frame for prompt in prompts}
    stretches = stretches_of(kept)
    unproven = [frames for frames in stretches if prompted.isdisjoint(frames)]
    if len(unproven) in (0, len(stretches)):
        return kept

    def looks(frames: range) -> np.ndarray:
        sampled = {frames[0], frames[len(frames) // 2], frames[-1]}
        images = {t: next(images_of(video, range(t, t + 1))) for t in sampled}
        return np.array([colours_under(images[t], m) for t in sampled if (m := masks[t])])

    known = np.vstack([looks(frames) for frames in stretches if frames not in unproven])
    for frames in unproven:
        if (looks(frames) @ known.T).max() < STRANGER:
            kept[frames[0] : frames[-1] + 1] = [None] * len(frames)
    return kept


def complete(
    masks: Sequence[Rle | None],
    prompts: Sequence[Prompt],
    follow: Follow,
    outline: Callable[[Prompt], Rle | None],
) -> list[Rle | None]:
    """Return an object's masks with the parts that were hidden where its track began.

    SAM 2 never adds such a part. Where a detection shows one, the object is outlined there and
    tracked both ways, until the old track has all of it.
    """
    completed = list(masks)
    for prompt in prompts:
        part, t = completed[prompt.frame], prompt.frame
        box = isinstance(prompt, Sighting) and prompt.detected
        if not (part and box) or box_iou(box_of(part), box) > JOINED:
            continue
        if not _lacks(part, prompt.mask) or not _lacks(part, whole := outline(prompt)):
            continue
        if whole and box_iou(box_of(whole), box) > FILLED:
            for numbers in range(t, len(masks)), range(t, -1, -1):
                for n, mask in follow([Outline(t, mask=whole), *prompts], numbers):
                    if n != t and not _lacks(completed[n], mask):
                        break
                    completed[n] = mask
    return completed


def _lacks(part: Rle | None, whole: Rle | None) -> bool:
    """Whether a mask lies within another that reaches further."""
    if not (part and whole):
        return False
    return share_within(part, whole) > JOINED and box_iou(box_of(part), box_of(whole)) < FILLED
