"""Follow objects in one direction of time; SAM 2 sees only the frames that need it (ours)."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import permutations, product

import cv2
import numpy as np

from losh.core.media.masks import Box, Rle, box_iou, box_of, mask_iou
from losh.masking.tracking.carrying import Skipped
from losh.masking.tracking.company import (
    NEIGHBOURS,
    Followed,
    Found,
    kept_neighbours,
    new_neighbours,
    rivals_of,
    settle,
)
from losh.masking.tracking.encoder import Encoder
from losh.masking.tracking.pictures import cut_square, holds, reaches_edge, window_around
from losh.masking.tracking.thresholds import SAME
from losh.networks.pretrained.prompts import Prompt, Sighting
from losh.networks.pretrained.sam2 import Encoded, Track

AGREED = 0.6
"""IoU of the masks that flow carries from both sides, below which SAM 2 sees the frame."""
PATIENCE = 24
"""Frames for which a lost object keeps its place in the window of those that are in view."""
FAINT = 12
"""Difference in levels of 255 that noise and compression explain."""


@dataclass(frozen=True)
class _Waiting:
    t: int
    image: np.ndarray
    carried: Skipped | None
    """None if no object is in view."""


class Sweep:
    """One pass through a shot.

    An object around which nothing changes keeps its mask, at no cost. Up to `step - 1` frames
    that optical flow explains wait for the next one that SAM 2 sees. They get carried masks if that
    frame bears them out; otherwise SAM 2 goes back and sees each of them.
    """

    def __init__(
        self,
        encoder: Encoder,
        objects: Sequence[Sequence[Prompt]],
        numbers: range,
        step: int,
        guards: bool,
        joined: dict[int, int],
    ) -> None:
        """See `track`. `joined` receives i: j if the detected object i turns out to be j."""
        self.encoder, self.numbers, self.step, self.guards = encoder, numbers, step, guards
        self.starts = [prompts[0].frame for prompts in objects]
        self.prompts: dict[int, list[tuple[int, Prompt]]] = defaultdict(list)
        for i, prompts in enumerate(objects):
            for prompt in prompts:
                self.prompts[prompt.frame].append((joined.get(i, i), prompt))
        self.joined, self.rivals = joined, [*map(rivals_of, objects)]
        self.detected = [{p.frame for p in prompts if _is_classed(p)} for prompts in objects]
        self.objects: dict[int, Followed] = {}
        self.neighbours: list[Followed] = []
        self.latest: Found = {}
        """In `image`, the last frame that SAM 2 saw."""
        self.shown: dict[int, np.ndarray] = {}
        """By object, the last frame in which it was looked for."""
        self.image, self.sought = np.empty(0), numbers.start

    def through(self, images: Iterator[np.ndarray]) -> Iterator[tuple[int, Found]]:
        """Yield each frame's number and the objects started so far."""
        waiting: list[_Waiting] = []
        for t, image in zip(self.numbers, images, strict=True):
            if self.step > 1 and self.objects and not self._starting(t):
                if not waiting and len(self._still(image)) == len(self.objects):
                    yield t, self.latest
                    continue
                may_wait = len(waiting) + 1 < self.step and t != self.numbers[-1]
                has_company = any(has_neighbours(prompt) for _, prompt in self.prompts[t])
                if may_wait and not has_company and (one := self._attempt(t, image)):
                    waiting.append(one)
                    continue
            frames = self._look(t, image)
            between = self._carried(waiting, image)
            if between is None:
                self._forget()
                for one in waiting:
                    yield one.t, self._accept(one.t, one.image, self._look(one.t, one.image))
                self.encoder.kept[t] = frames
                frames = self._look(t, image)
            yield from (between or {}).items()
            yield t, self._accept(t, image, frames)
            waiting.clear()

    def _starting(self, t: int) -> dict[int, Prompt]:
        """Return the prompts that start an object in frame `t`, or a lost one again."""
        return {
            i: prompt
            for i, prompt in reversed(self.prompts[t])
            if (not self.latest[i][0] if i in self.latest else self.starts[i] == t)
        }

    def _seen(self) -> dict[int, Rle]:
        return {i: mask for i, (mask, _) in self.latest.items() if mask}

    def _reach(self, i: int, t: int) -> Box | None:
        trail = self.objects[i].trail
        return trail.reach(t) if trail else None

    def _still(self, image: np.ndarray) -> set[int]:
        """Return the objects around which nothing has changed; for a lost one, in the frame."""
        still = set()
        for i, (mask, _) in self.latest.items() if self.step > 1 else ():
            window = window_around([box_of(mask) if mask else None], image.shape[:2], 0.02)
            side = 64 if mask else 256
            change = cv2.absdiff(*(cut_square(x, window, side) for x in (image, self.shown[i])))
            if (change.max(2) > FAINT).sum() <= 8:
                still.add(i)
        return still

    def _attempt(self, t: int, image: np.ndarray) -> _Waiting | None:
        if not (seen := self._seen()):
            return _Waiting(t, image, None)
        boxes = [self._reach(i, t) for i in seen]
        window = window_around(boxes, image.shape[:2], self.encoder.margin)
        carried = Skipped.attempt(image, self.image, seen, window, self.encoder.flow_side)
        return _Waiting(t, image, carried) if carried else None

    def _look(self, t: int, image: np.ndarray) -> list[Encoded]:
        """Find all masks, and return the windows in which they lie.

        Those that have long been gone are sought only now and then, while others are in view.
        """
        seen, size = self._seen(), image.shape[:2]
        for i in (still := self._still(image)):
            self.objects[i].mask = self.latest[i][0]
        places = {
            i: self._reach(i, t)
            for i, one in self.objects.items()
            if i not in still and (not seen or i in seen or not _is_gone(one, t))
        }
        if abs(t - self.sought) >= PATIENCE // 2:
            for i in self.objects.keys() - places.keys() - still:
                if found := self._found(self.objects[i], t, image):
                    places[i] = found
        asked = [self.objects[i] for i in places]
        boxes = [*places.values()]
        boxes += [box_of(p.mask) if p.mask else p.box for p in self._starting(t).values()]
        frames, unplaced = [], self.neighbours
        for group in self.encoder.groups(boxes, size):
            own = [boxes[k] for k in group]
            window = window_around(own, size, self.encoder.margin)
            near = [o for o in unplaced if o.trail and box_iou(o.trail.reach(t), window)]
            unplaced = [one for one in unplaced if one not in near]
            members = [asked[k] for k in group if k < len(asked)]
            frames.append(self._look_in(t, image, own, members, near))
        for one, other in product(asked, map(self.objects.__getitem__, still)):
            if one.mask and one.meets(other) and mask_iou(one.mask, other.mask) > SAME:
                one.mask = None
        for one in unplaced:
            one.track.forget()
            one.mask = None
        return frames

    def _look_in(
        self,
        t: int,
        image: np.ndarray,
        boxes: list[Box | None],
        objects: list[Followed],
        neighbours: list[Followed],
    ) -> Encoded:
        """Find masks in one window, which widens until it cuts none of the objects.

        An object that vanishes from it is sought in the whole frame.
        """
        size = image.shape[:2]
        unsought = [one for one in objects if one.trail and not one.trail.is_lost]
        while True:
            frame = self.encoder.encode(t, image, boxes)
            for one in *objects, *neighbours:
                one.look(t, image, frame, self.guards)
            now = [box_of(one.mask) for one in objects if one.mask]
            beyond = [box for box in now if reaches_edge(box, frame.window, size)]
            if frame.window != (0, 0, *size[::-1]):
                lost = [one for one in unsought if not one.mask]
                unsought = [one for one in unsought if one.mask]
                beyond += [box for one in lost if (box := self._found(one, t, image))]
            if not beyond:
                break
            boxes = [*boxes, frame.window, window_around(beyond, size, self.encoder.margin)]
            for one in *objects, *neighbours:
                one.track.forget()
        if self.guards or neighbours:
            settle(t, [*objects, *neighbours])
        return frame

    def _found(self, one: Followed, t: int, image: np.ndarray) -> Box | None:
        """Return where the whole frame shows a lost object; its track does not advance."""
        one.track.forget()
        one.look(t, image, self.encoder.encode(t, image, [None]), self.guards)
        one.track.forget()
        return box_of(one.mask) if one.mask else None

    def _forget(self) -> None:
        """Take back the last look."""
        for one in *self.objects.values(), *self.neighbours:
            one.track.forget()
            one.mask = None

    def _carried(self, waiting: list[_Waiting], image: np.ndarray) -> dict[int, Found] | None:
        """Return the masks of the waiting frames; None unless the frame after them agrees."""
        seen, between = {i: one.mask for i, one in self.objects.items() if one.mask}, {}
        if waiting and seen.keys() != self._seen().keys():
            return None
        for one in waiting:
            between[one.t] = dict(self.latest)
            if one.carried is None:
                continue
            for i, (mask, agreement) in one.carried.blend(image, seen).items():
                is_cut = mask and reaches_edge(box_of(mask), one.carried.window, one.carried.size)
                if agreement < AGREED or is_cut:
                    return None
                score = (self.latest[i][1] + float(self.objects[i].track.confidence)) / 2
                between[one.t][i] = mask, score * (1 + agreement) / 2
        return between

    def _join(self, i: int, prompt: Prompt) -> bool:
        """Give a new object's prompts to one that is followed already, if both are the same."""
        for j, one in self.objects.items() if self.detected[i] and self.numbers.step > 0 else ():
            # Two that were detected side by side are two, whatever a track says.
            may_be = self.detected[j] and self.detected[j].isdisjoint(self.detected[i])
            if may_be and one.mask and mask_iou(one.mask, prompt.mask) > SAME:
                self.detected[j] |= self.detected[i]
                self.joined[i] = j
                for given in self.prompts.values():
                    given[:] = [(j if k == i else k, other) for k, other in given]
                return True
        return False

    def _accept(self, t: int, image: np.ndarray, frames: list[Encoded]) -> Found:
        """Make a frame the latest, and start the objects and neighbours that it prompts."""
        sam, objects, still = self.encoder.sam, self.objects, self._still(image)
        for i, prompt in (starting := self._starting(t)).items():
            if i not in objects and self._join(i, prompt):
                continue
            if i not in objects or not objects[i].mask:
                track = Track(sam, _showing(prompt, frames), prompt, len(self.numbers))
                objects[i] = Followed(track, track.mask, self.rivals[i])
        self.neighbours = kept_neighbours(self.neighbours, objects.values())
        for i, prompt in self.prompts[t]:
            if i in objects and i not in still and len(self.neighbours) < NEIGHBOURS:
                company = [*objects.values(), *self.neighbours]
                self.neighbours += new_neighbours(
                    sam, _showing(prompt, frames), prompt, objects[i], company
                )
        company = [*objects.values(), *self.neighbours]
        for one, other in permutations(company, 2):
            one.meets(other)
        for one in company:
            one.accept(t, image)
        if abs(t - self.sought) >= PATIENCE // 2:
            self.sought = t
        self.image = image
        self.shown |= dict.fromkeys(objects.keys() - (still - starting.keys()), image)
        self.latest = {i: (one.mask, float(one.track.confidence)) for i, one in objects.items()}
        return self.latest


def has_neighbours(prompt: Prompt) -> bool:
    """Whether other objects touch that of a prompt."""
    return isinstance(prompt, Sighting) and bool(prompt.neighbours)


def _showing(prompt: Prompt, frames: list[Encoded]) -> Encoded:
    """Return the smallest window that holds a prompt."""
    box = box_of(prompt.mask) if prompt.mask else prompt.box or (0, 0, *frames[0].size[::-1])
    return max(frames, key=lambda one: (holds(one.window, box), box_iou(one.window, box)))


def _is_classed(prompt: Prompt) -> bool:
    return isinstance(prompt, Sighting) and prompt.detected is not None


def _is_gone(one: Followed, t: int) -> bool:
    return not one.trail or abs(t - one.trail.t) > PATIENCE
