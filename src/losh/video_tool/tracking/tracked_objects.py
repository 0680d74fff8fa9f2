"""The objects that are followed together, and the neighbours that are followed to keep them apart.

SAM 2 follows each object by itself, so a mask spreads to whatever moves with it. Here a pixel goes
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
from losh.video_tool.pretrained.prompts import Outline, Prompt, Sighting
from losh.video_tool.pretrained.sam2 import Encoded, Sam2, Track
from losh.video_tool.tracking.image_operations import cut_square, window_around
from losh.video_tool.tracking.motion_model import Rivals, Trail
from losh.video_tool.tracking.thresholds import SAME

NEIGHBOURS = 1
"""Most that are followed at once: each costs as much memory attention as an object."""

Found = dict[int, tuple[Rle | None, float]]
"""By object: its mask in one frame, and the confidence in that mask."""


@dataclass(eq=False)
class Followed:
    """An object in one direction of time."""

    track: Track
    mask: Rle | None
    """In the frame that was looked at last, after the others have taken their pixels."""
    rivals: Rivals = field(default_factory=dict)
    trail: Trail | None = None
    """None until it has been seen."""
    is_apart: MutableMapping["Followed", bool] = field(default_factory=WeakKeyDictionary)
    """By other object. False if it is the same or a part, as a jacket is of its wearer. Keys are
    weak, so that a neighbour's memory goes with it."""

    def look(self, t: int, image: np.ndarray, frame: Encoded, guards: bool) -> None:
        """Find the mask in a frame; with `guards`, strangers are left out."""
        self.track.advance(frame)
        self.mask = self.track.mask
        if not (guards and self.mask and self.trail):
            return
        if (strays := self.trail.strays(t, self.mask)) is not None and strays.any():
            cells = cut_square(strays.astype(np.float32), frame.window, len(self.track.logits))
            self.track.cede(
                torch.from_numpy(cv2.dilate(cells, np.ones((3, 3))) > 0).to(
                    self.track.logits.device
                )
            )
            self.mask = self.track.mask
        if self.mask and not self.trail.admits(t, image, self.mask):
            self.mask = None

    def meets(self, other: "Followed") -> bool:
        """Return whether two are apart; the first frame that shows both decides."""
        if other not in self.is_apart and self.mask and other.mask:
            shared = max(share_within(self.mask, other.mask), share_within(other.mask, self.mask))
            self.is_apart[other] = other.is_apart.get(self, shared < SAME)
        return self.is_apart.get(other, False)

    def accept(self, t: int, image: np.ndarray) -> None:
        """Make that frame a part of its past. One without the object is not remembered."""
        if self.mask and self.trail:
            self.trail.add(t, image, self.mask)
        elif self.mask:
            self.trail = Trail(t, image, self.mask, self.rivals)
        else:
            self.track.forget()
            if self.trail:
                self.trail.is_lost = True


def settle(t: int, company: Collection[Followed]) -> None:
    """Give each pixel to the surer of two objects that were apart when they first met.

    If both have taken the same object, it goes to the one whose way clearly led there.
    """
    for one, other in combinations(company, 2):
        if not (one.mask and other.mask and one.trail and other.trail):
            continue
        if not one.meets(other) or not (overlap := mask_iou(one.mask, other.mask)):
            continue
        fits = one.trail.fit(t, one.mask), other.trail.fit(t, other.mask)
        if overlap > SAME and max(fits) > 2 * min(fits):
            (other if fits[0] > fits[1] else one).mask = None
            continue
        share_pixels(one.track, other.track)
        one.mask, other.mask = one.track.mask, other.track.mask


def share_pixels(one: Track, other: Track) -> None:
    """Apply the non-overlap constraint: a pixel that both tracks claim goes to the surer."""
    is_lower = one.logits < other.logits
    one.cede(is_lower)
    other.cede(~is_lower)


def rivals_of(prompts: Sequence[Prompt]) -> Rivals:
    """Return the look-alikes that an object's sightings name."""
    rivals: dict[int, list[Rle]] = {}
    for prompt in prompts:
        for later, mask in prompt.rivals if isinstance(prompt, Sighting) else ():
            rivals.setdefault(prompt.frame + later, []).append(mask)
    return rivals


def kept_neighbours(
    neighbours: Sequence[Followed], objects: Collection[Followed]
) -> list[Followed]:
    """Return those that are in view beside an object, and are not followed as one themselves."""
    masks = [one.mask for one in objects if one.mask]
    near = [window_around([box_of(mask)], mask["size"], 0.03) for mask in masks]
    return [
        one
        for one in neighbours
        if one.mask and all(mask_iou(one.mask, mask) < SAME for mask in masks)
        if any(box_iou(box_of(one.mask), window) for window in near)
    ]


def new_neighbours(
    sam: Sam2, frame: Encoded, prompt: Prompt, of: Followed, company: Collection[Followed]
) -> list[Followed]:
    """Start the neighbours of a sighting that nobody follows yet, if it shows the same as `of`."""
    if not isinstance(prompt, Sighting) or mask_iou(prompt.mask, of.mask) < SAME / 2:
        return []
    started = []
    for mask in prompt.neighbours[:NEIGHBOURS]:
        if any(mask_iou(mask, one.mask) > SAME for one in company):
            continue
        track = Track(sam, frame, Outline(prompt.frame, mask=mask), 1 << 20)
        started.append(Followed(track, track.mask, is_apart=WeakKeyDictionary({of: True})))
    return started
