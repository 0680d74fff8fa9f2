"""Propagation: SAM 2 takes objects and their distractors from one frame to another (ours)."""

from collections import defaultdict
from collections.abc import Collection, Sequence
from itertools import permutations, product

import cv2
import numpy as np

from losh.core.media.masks import Box, Rle, box_iou, box_of, mask_iou
from losh.video_tool.pretrained.prompts import DetectionPrompt, Prompt
from losh.video_tool.pretrained.sam2 import Encoded, Track
from losh.video_tool.tracking.encoder import Encoder
from losh.video_tool.tracking.image_operations import (
    contains,
    crop_and_resize,
    reaches_edge,
    window_around,
)
from losh.video_tool.tracking.thresholds import SAME_OBJECT_IOU
from losh.video_tool.tracking.tracked_objects import (
    NEIGHBOURS,
    FrameMasks,
    TrackedInstance,
    distractors_of,
    kept_neighbours,
    new_neighbours,
    resolve_overlaps,
)

PATIENCE = 24
"""Frames for which a lost object keeps its place in the window of those that are in view."""
SEARCH_GAP = 12
"""Frames from one search of the whole frame to the next, for objects that are lost for longer."""
FAINT, FEW = 12, 8
"""Difference in levels of 255 that noise and compression explain, and the pixels of a shrunk
window that may exceed it while an object counts as still."""


class Propagation:
    """The objects of one pass through a shot, in one direction of time.

    A frame takes two calls. `predict` finds the masks. Then `accept` makes them a part of the
    objects' past, or `undo` takes them back. Subclasses decide which frames SAM 2 sees.

    Args:
        objects, step, distractor_aware: see `Tracking`.
        numbers: of the frames, ascending or descending.
        joined: receives i: j if the detected object i turns out to be j.
    """

    def __init__(
        self,
        encoder: Encoder,
        objects: Sequence[Sequence[Prompt]],
        numbers: range,
        step: int,
        distractor_aware: bool,
        joined: dict[int, int],
    ) -> None:
        self.encoder, self.numbers = encoder, numbers
        self.step, self.distractor_aware = step, distractor_aware
        self.joined, self.distractors = joined, [*map(distractors_of, objects)]
        self.starts = [prompts[0].frame for prompts in objects]
        self.prompts: dict[int, list[tuple[int, Prompt]]] = defaultdict(list)
        """By frame, each with the index of its object."""
        for i, prompts in enumerate(objects):
            for prompt in prompts:
                self.prompts[prompt.frame].append((joined.get(i, i), prompt))
        self.detected = [{p.frame for p in prompts if _is_classed(p)} for prompts in objects]
        """By object, the frames in which the class detector found it."""
        self.objects: dict[int, TrackedInstance] = {}
        """Those that have started."""
        self.neighbours: list[TrackedInstance] = []
        self.image = np.empty(0)
        """The last frame that was accepted."""
        self.latest: FrameMasks = {}
        """In `image`."""
        self.shown: dict[int, np.ndarray] = {}
        """By object, the last frame in which it was searched for."""
        self.sought = numbers.start
        """The frame of the last search for objects that have long been lost."""

    @property
    def active(self) -> list[TrackedInstance]:
        """The objects, then their neighbours."""
        return [*self.objects.values(), *self.neighbours]

    def in_view(self) -> dict[int, Rle]:
        """Return the masks of the objects that the last accepted frame shows."""
        return {i: mask for i, (mask, _) in self.latest.items() if mask}

    def starting(self, t: int) -> dict[int, Prompt]:
        """Return the prompts that start an object in frame `t`, or a lost one again."""
        return {
            i: prompt
            for i, prompt in reversed(self.prompts[t])
            if (not self.latest[i][0] if i in self.latest else self.starts[i] == t)
        }

    def search_region(self, i: int, t: int) -> Box | None:
        """Return where an object may be in frame `t`; None: anywhere."""
        motion = self.objects[i].motion
        return motion.search_region(t) if motion else None

    def still(self, image: np.ndarray) -> set[int]:
        """Return the objects around which nothing has changed; for a lost one, in the frame."""
        still = set()
        for i, (mask, _) in self.latest.items() if self.step > 1 else ():
            window = window_around([box_of(mask) if mask else None], image.shape[:2], 0.02)
            side = 64 if mask else 256
            change = cv2.absdiff(
                *(crop_and_resize(x, window, side) for x in (image, self.shown[i]))
            )
            if (change.max(2) > FAINT).sum() <= FEW:
                still.add(i)
        return still

    def predict(self, t: int, image: np.ndarray) -> list[Encoded]:
        """Find all masks in a frame, and return the windows in which they lie.

        A still object keeps its mask, and no other may take its place.
        """
        still = self.still(image)
        for i in still:
            self.objects[i].mask = self.latest[i][0]
        places = self._places(t, image, still)
        frames = self._predict_in_windows(t, image, places)
        for i, j in product(places, still):
            one, other = self.objects[i], self.objects[j]
            if (
                one.mask
                and one.is_distinct_from(other)
                and mask_iou(one.mask, other.mask) > SAME_OBJECT_IOU
            ):
                one.mask = None
        return frames

    def undo(self) -> None:
        """Take back the last `predict`."""
        for one in self.active:
            one.track.forget()
            one.mask = None

    def accept(self, t: int, image: np.ndarray, frames: list[Encoded]) -> FrameMasks:
        """Make a frame the latest, and start the objects and neighbours that it prompts.

        Args:
            frames: what `predict` has returned.
        """
        still, starting = self.still(image), self.starting(t)
        self._start_objects(t, image, starting, frames)
        self._start_neighbours(t, frames, still)
        for one, other in permutations(self.active, 2):
            one.is_distinct_from(other)  # which decides, once, whether they are distinct
        for one in self.active:
            one.accept(t, image)
        if self._is_search_due(t):
            self.sought = t
        self.image = image
        self.shown |= dict.fromkeys(self.objects.keys() - (still - starting.keys()), image)
        self.latest = {i: (o.mask, float(o.track.confidence)) for i, o in self.objects.items()}
        return self.latest

    def _is_search_due(self, t: int) -> bool:
        return abs(t - self.sought) >= SEARCH_GAP

    def _places(self, t: int, image: np.ndarray, still: set[int]) -> dict[int, Box | None]:
        """Return the search region of each object that is not still.

        Those that have long been lost are sought only now and then, while others are in view.
        """
        seen = self.in_view()
        places = {
            i: self.search_region(i, t)
            for i, one in self.objects.items()
            if i not in still and (not seen or i in seen or not _is_long_lost(one, t))
        }
        if self._is_search_due(t):
            for i in self.objects.keys() - places.keys() - still:
                if box := self._search(self.objects[i], t, image):
                    places[i] = box
        return places

    def _search(self, one: TrackedInstance, t: int, image: np.ndarray) -> Box | None:
        """Return where the whole frame shows a lost object; its track does not advance."""
        one.track.forget()
        one.predict(t, image, self.encoder.encode(t, image, [None]), self.distractor_aware)
        one.track.forget()
        return box_of(one.mask) if one.mask else None

    def _predict_in_windows(
        self, t: int, image: np.ndarray, places: dict[int, Box | None]
    ) -> list[Encoded]:
        """Group the places and the new prompts into windows; a neighbour in none is lost."""
        size, asked = image.shape[:2], [self.objects[i] for i in places]
        prompted = [box_of(p.mask) if p.mask else p.box for p in self.starting(t).values()]
        boxes, frames, unplaced = [*places.values(), *prompted], [], self.neighbours
        for group in self.encoder.groups(boxes, size):
            own = [boxes[k] for k in group]
            window = window_around(own, size, self.encoder.margin)
            near = [o for o in unplaced if o.motion and box_iou(o.motion.search_region(t), window)]
            unplaced = [one for one in unplaced if one not in near]
            members = [asked[k] for k in group if k < len(asked)]
            frames.append(self._predict_in(t, image, own, members, near))
        for one in unplaced:
            one.track.forget()
            one.mask = None
        return frames

    def _predict_in(
        self,
        t: int,
        image: np.ndarray,
        boxes: list[Box | None],
        objects: list[TrackedInstance],
        neighbours: list[TrackedInstance],
    ) -> Encoded:
        """Find masks in one window, which widens until it cuts none of the objects.

        An object that vanishes from it is sought in the whole frame.
        """
        size = image.shape[:2]
        unsought = [one for one in objects if one.motion and not one.motion.is_lost]
        while True:
            frame = self.encoder.encode(t, image, boxes)
            for one in *objects, *neighbours:
                one.predict(t, image, frame, self.distractor_aware)
            now = [box_of(one.mask) for one in objects if one.mask]
            beyond = [box for box in now if reaches_edge(box, frame.window, size)]
            if frame.window != (0, 0, *size[::-1]):
                lost = [one for one in unsought if not one.mask]
                unsought = [one for one in unsought if one.mask]
                beyond += [box for one in lost if (box := self._search(one, t, image))]
            if not beyond:
                break
            boxes = [*boxes, frame.window, window_around(beyond, size, self.encoder.margin)]
            for one in *objects, *neighbours:
                one.track.forget()
        if self.distractor_aware or neighbours:
            resolve_overlaps(t, [*objects, *neighbours])
        return frame

    def _start_objects(
        self, t: int, image: np.ndarray, starting: dict[int, Prompt], frames: list[Encoded]
    ) -> None:
        for i, prompt in starting.items():
            if i not in self.objects and self._join(i, prompt):
                continue
            known = self.objects.get(i)
            if not known or not (known.mask or self._is_other_object(known, t, image, prompt)):
                track = Track(self.encoder.sam, _showing(prompt, frames), prompt, len(self.numbers))
                self.objects[i] = TrackedInstance(track, track.mask, self.distractors[i])

    def _is_other_object(
        self, lost: TrackedInstance, t: int, image: np.ndarray, prompt: Prompt
    ) -> bool:
        """Whether a detection is not the lost object: association links whoever takes its place."""
        motion, mask = lost.motion, isinstance(prompt, DetectionPrompt) and prompt.mask
        return bool(self.distractor_aware and motion and mask and not motion.admits(t, image, mask))

    def _start_neighbours(self, t: int, frames: list[Encoded], still: Collection[int]) -> None:
        self.neighbours = kept_neighbours(self.neighbours, self.objects.values())
        for i, prompt in self.prompts[t]:
            if i in self.objects and i not in still and len(self.neighbours) < NEIGHBOURS:
                self.neighbours += new_neighbours(
                    self.encoder.sam,
                    _showing(prompt, frames),
                    prompt,
                    self.objects[i],
                    self.active,
                )

    def _join(self, i: int, prompt: Prompt) -> bool:
        """Give a new object's prompts to one that is tracked already, if both are the same.

        Only the forward pass does so, and only for what the class detector has found.
        """
        if not self.detected[i] or self.numbers.step < 0:
            return False
        for j, one in self.objects.items():
            # Two that were detected side by side are two, whatever a track says.
            may_be = self.detected[j] and self.detected[j].isdisjoint(self.detected[i])
            if may_be and one.mask and mask_iou(one.mask, prompt.mask) > SAME_OBJECT_IOU:
                self.detected[j] |= self.detected[i]
                self.joined[i] = j
                for given in self.prompts.values():
                    given[:] = [(j if k == i else k, other) for k, other in given]
                return True
        return False


def has_neighbours(prompt: Prompt) -> bool:
    """Whether other objects touch that of a prompt."""
    return isinstance(prompt, DetectionPrompt) and bool(prompt.neighbours)


def _showing(prompt: Prompt, frames: list[Encoded]) -> Encoded:
    """Return the smallest window that holds a prompt."""
    box = box_of(prompt.mask) if prompt.mask else prompt.box or (0, 0, *frames[0].size[::-1])
    return max(frames, key=lambda one: (contains(one.window, box), box_iou(one.window, box)))


def _is_classed(prompt: Prompt) -> bool:
    return isinstance(prompt, DetectionPrompt) and prompt.detected is not None


def _is_long_lost(one: TrackedInstance, t: int) -> bool:
    return not one.motion or abs(t - one.motion.t) > PATIENCE
