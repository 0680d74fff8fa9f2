"""The tracked objects, their tracked neighbours, and the non-overlap constraint between them.

SAM 2 tracks each object by itself, so a mask spreads to whatever moves with it. Here a pixel goes
to one object, before it enters the memories (ours).
"""

from collections.abc import Collection, MutableMapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations
from weakref import WeakKeyDictionary

import cv2
import numpy as np
import torch

from losh.core.media.masks import Rle, box_iou, box_of, mask_iou, share_within
from losh.video_tool.pretrained.prompts import DetectionPrompt, Outline, Prompt
from losh.video_tool.pretrained.sam2 import Encoded, Sam2, Track
from losh.video_tool.tracking.image_operations import crop_and_resize, window_around
from losh.video_tool.tracking.motion_model import Distractors, MotionModel
from losh.video_tool.tracking.thresholds import SAME_OBJECT_IOU

NEIGHBOURS = 1
"""Most that are tracked at once: each costs as much memory attention as an object."""

FrameMasks = dict[int, tuple[Rle | None, float]]
"""By object: its mask in one frame, and the confidence in that mask."""


@dataclass(eq=False)
class TrackedInstance:
    """An object in one direction of time."""

    track: Track
    mask: Rle | None
    """In the last predicted frame, after the others have taken their pixels."""
    distractors: Distractors = field(default_factory=dict)
    motion: MotionModel | None = None
    """None until it has been seen."""
    is_distinct: MutableMapping["TrackedInstance", bool] = field(default_factory=WeakKeyDictionary)
    """By other object. False if it is the same or a part, as a jacket is of its wearer. Keys are
    weak, so that a neighbour's memory goes with it."""

    def predict(self, t: int, image: np.ndarray, frame: Encoded, distractor_aware: bool) -> None:
        """Find the mask in a frame; with `distractor_aware`, without distractors."""
        self.track.advance(frame)
        self.mask = self.track.mask
        if not (distractor_aware and self.mask and self.motion):
            return
        if (outliers := self.motion.outliers(t, self.mask)) is not None and outliers.any():
            logits = self.track.logits
            cells = crop_and_resize(outliers.astype(np.float32), frame.window, len(logits))
            cells = cv2.dilate(cells, np.ones((3, 3)))
            self.track.suppress(torch.from_numpy(cells > 0).to(logits.device))
            self.mask = self.track.mask
        if self.mask and not self.motion.admits(t, image, self.mask):
            self.mask = None

    def is_distinct_from(self, other: "TrackedInstance") -> bool:
        """Return whether two are different objects; the first frame that shows both decides."""
        if other not in self.is_distinct and self.mask and other.mask:
            shared = max(share_within(self.mask, other.mask), share_within(other.mask, self.mask))
            self.is_distinct[other] = other.is_distinct.get(self, shared < SAME_OBJECT_IOU)
        return self.is_distinct.get(other, False)

    def accept(self, t: int, image: np.ndarray) -> None:
        """Make that frame a part of its past. One without the object is not remembered."""
        if self.mask and self.motion:
            self.motion.add(t, image, self.mask)
        elif self.mask:
            self.motion = MotionModel(t, image, self.mask, self.distractors)
        else:
            self.track.forget()
            if self.motion:
                self.motion.is_lost = True


def resolve_overlaps(t: int, active: Collection[TrackedInstance]) -> None:
    """Give each pixel to the more confident of two distinct objects.

    If both have taken the same object, it goes to the one whose motion clearly predicts it.
    """
    for one, other in combinations(active, 2):
        if not (one.mask and other.mask and one.motion and other.motion):
            continue
        if not one.is_distinct_from(other) or not (overlap := mask_iou(one.mask, other.mask)):
            continue
        ious = one.motion.predicted_iou(t, one.mask), other.motion.predicted_iou(t, other.mask)
        if overlap > SAME_OBJECT_IOU and max(ious) > 2 * min(ious):
            (other if ious[0] > ious[1] else one).mask = None
            continue
        apply_non_overlap(one.track, other.track)
        one.mask, other.mask = one.track.mask, other.track.mask


def apply_non_overlap(one: Track, other: Track) -> None:
    """Apply the non-overlap constraint: a pixel of both tracks goes to the higher logit."""
    is_lower = one.logits < other.logits
    one.suppress(is_lower)
    other.suppress(~is_lower)


def distractors_of(prompts: Sequence[Prompt]) -> Distractors:
    """Return the distractors that an object's prompts name."""
    distractors: dict[int, list[Rle]] = {}
    for prompt in prompts:
        for later, mask in prompt.distractors if isinstance(prompt, DetectionPrompt) else ():
            distractors.setdefault(prompt.frame + later, []).append(mask)
    return distractors


def kept_neighbours(
    neighbours: Sequence[TrackedInstance], objects: Collection[TrackedInstance]
) -> list[TrackedInstance]:
    """Return those that are in view beside an object, and are not tracked as one themselves."""
    masks = [one.mask for one in objects if one.mask]
    near = [window_around([box_of(mask)], mask["size"], 0.03) for mask in masks]
    return [
        one
        for one in neighbours
        if one.mask and all(mask_iou(one.mask, mask) < SAME_OBJECT_IOU for mask in masks)
        if any(box_iou(box_of(one.mask), window) for window in near)
    ]


def new_neighbours(
    sam: Sam2,
    frame: Encoded,
    prompt: Prompt,
    of: TrackedInstance,
    active: Collection[TrackedInstance],
) -> list[TrackedInstance]:
    """Start a detection's neighbours that are not tracked yet, if it shows the same as `of`."""
    if (
        not isinstance(prompt, DetectionPrompt)
        or mask_iou(prompt.mask, of.mask) < SAME_OBJECT_IOU / 2
    ):
        return []
    started = []
    for mask in prompt.neighbours[:NEIGHBOURS]:
        if any(mask_iou(mask, one.mask) > SAME_OBJECT_IOU for one in active):
            continue
        track = Track(sam, frame, Outline(prompt.frame, mask=mask), 1 << 20)
        started.append(
            TrackedInstance(track, track.mask, is_distinct=WeakKeyDictionary({of: True}))
        )
    return started
