"""Follow objects in one direction of time; SAM 2 sees only the frames that need it (ours)."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import permutations

import cv2
import numpy as np

from losh.core.media.masks import Box, Rle, box_of, mask_iou
from losh.masking.tracking.batches import Found
from losh.masking.tracking.carrying import Skipped
from losh.masking.tracking.company import (
    NEIGHBOURS,
    SAME,
    Followed,
    kept_neighbours,
    new_neighbours,
    settle,
)
from losh.masking.tracking.encoder import Encoder
from losh.masking.tracking.pictures import cut_square, reaches_edge, window_around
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

    A frame in which nothing changes near the objects keeps their masks. Up to `step - 1` frames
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
        self.joined, self.is_classed = joined, [any(map(_is_classed, one)) for one in objects]
        self.objects: dict[int, Followed] = {}
        self.neighbours: list[Followed] = []
        self.latest: Found = {}
        """In `image`, the last frame that SAM 2 saw."""
        self.image, self.sought = np.empty(0), numbers.start

    def through(self, images: Iterator[np.ndarray]) -> Iterator[tuple[int, Found]]:
        """Yield each frame's number and the objects started so far."""
        waiting: list[_Waiting] = []
        for t, image in zip(self.numbers, images, strict=True):
            if self.step > 1 and self.objects and not self._starting(t):
                if not waiting and self._is_still(image):
                    yield t, self.latest
                    continue
                may_wait = len(waiting) + 1 < self.step and t != self.numbers[-1]
                has_company = any(has_neighbours(prompt) for _, prompt in self.prompts[t])
                if may_wait and not has_company and (one := self._attempt(t, image)):
                    waiting.append(one)
                    continue
            frame = self._look(t, image)
            between = self._carried(waiting, image)
            if between is None:
                self._forget()
                for one in waiting:
                    yield one.t, self._accept(one.t, one.image, self._look(one.t, one.image))
                self.encoder.kept[t] = frame
                frame = self._look(t, image)
            yield from (between or {}).items()
            yield t, self._accept(t, image, frame)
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
        return trail and trail.reach(t)

    def _is_still(self, image: np.ndarray) -> bool:
        """Whether each object's surroundings are as they were; the whole frame, if one is lost."""
        for mask, _ in self.latest.values():
            window = window_around([box_of(mask) if mask else None], image.shape[:2], 0.02)
            change = cv2.absdiff(*(cut_square(one, window, 64) for one in (image, self.image)))
            if (change.max(2) > FAINT).mean() > 0.002:
                return False
        return True

    def _attempt(self, t: int, image: np.ndarray) -> _Waiting | None:
        if not (seen := self._seen()):
            return _Waiting(t, image, None)
        boxes = [self._reach(i, t) for i in seen]
        window = window_around(boxes, image.shape[:2], self.encoder.margin)
        carried = Skipped.attempt(image, self.image, seen, window, self.encoder.flow_side)
        return carried and _Waiting(t, image, carried)

    def _look(self, t: int, image: np.ndarray) -> Encoded:
        """Find all masks, in a window that cuts none of the objects'.

        An object that vanishes from the window is sought in the whole frame. So are, now and then,
        those that have long been gone while others are in view.
        """
        size, seen = image.shape[:2], self._seen()
        gone = {i: o for i, o in self.objects.items() if seen and i not in seen and _is_gone(o, t)}
        active = {i: one for i, one in self.objects.items() if i not in gone}
        boxes = [self._reach(i, t) for i in active]
        boxes += [box_of(p.mask) if p.mask else p.box for p in self._starting(t).values()]
        frame, unsought = self.encoder.encode(t, image, boxes), dict(gone)
        if abs(t - self.sought) < PATIENCE // 2:
            unsought.clear()
        unsought |= {i: active[i] for i in seen}
        while True:
            for one in *active.values(), *self.neighbours:
                one.look(t, image, frame, self.guards)
            masks = [one.mask for one in active.values() if one.mask]
            beyond = [box for box in map(box_of, masks) if reaches_edge(box, frame.window, size)]
            is_whole = frame.window == (0, 0, *size[::-1])
            lost = {i: o for i, o in unsought.items() if i in gone or not (o.mask or is_whole)}
            if lost:
                whole = frame if is_whole else self.encoder.sam.encode(image)
                beyond += self._found_in(t, image, whole, lost.values())
                active |= {i: one for i, one in lost.items() if one.mask}
                unsought = {i: one for i, one in unsought.items() if i not in lost}
            if not beyond:
                break
            boxes += [frame.window, window_around(beyond, size, self.encoder.margin)]
            frame = frame if is_whole else self.encoder.encode(t, image, boxes)
            self._forget()
        if self.guards or self.neighbours:
            settle(t, [*active.values(), *self.neighbours])
        return frame

    def _found_in(
        self, t: int, image: np.ndarray, whole: Encoded, lost: Iterable[Followed]
    ) -> Iterator[Box]:
        for one in lost:
            one.track.forget()
            one.look(t, image, whole, self.guards)
            if one.mask:
                yield box_of(one.mask)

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
        for j, one in self.objects.items():
            is_same = one.mask and mask_iou(one.mask, prompt.mask) > SAME
            if is_same and self.is_classed[i] and self.is_classed[j] and self.numbers.step > 0:
                self.joined[i] = j
                for given in self.prompts.values():
                    given[:] = [(j if k == i else k, other) for k, other in given]
                return True
        return False

    def _is_stranger(self, i: int, t: int, image: np.ndarray, prompt: Prompt) -> bool:
        """Whether a detection, which may be linked wrongly, lacks a lost object's colours."""
        trail, mask = self.objects[i].trail, isinstance(prompt, Sighting) and prompt.mask
        return bool(self.guards and trail and mask and not trail.admits(t, image, mask))

    def _accept(self, t: int, image: np.ndarray, frame: Encoded) -> Found:
        """Make a frame the latest, and start the objects and neighbours that it prompts."""
        sam, objects = self.encoder.sam, self.objects
        for i, prompt in self._starting(t).items():
            if i not in objects and self._join(i, prompt):
                continue
            if i not in objects or not (objects[i].mask or self._is_stranger(i, t, image, prompt)):
                track = Track(sam, frame, prompt, len(self.numbers))
                objects[i] = Followed(track, track.mask)
        self.neighbours = kept_neighbours(self.neighbours, objects.values())
        for i, prompt in self.prompts[t]:
            if i in objects and len(self.neighbours) < NEIGHBOURS:
                company = [*objects.values(), *self.neighbours]
                self.neighbours += new_neighbours(sam, frame, prompt, objects[i], company)
        company = [*objects.values(), *self.neighbours]
        for one, other in permutations(company, 2):
            one.meets(other)
        for one in company:
            one.accept(t, image)
        if abs(t - self.sought) >= PATIENCE // 2:
            self.sought = t
        self.image = image
        self.latest = {i: (one.mask, float(one.track.confidence)) for i, one in objects.items()}
        return self.latest


def has_neighbours(prompt: Prompt) -> bool:
    """Whether other objects touch that of a prompt."""
    return isinstance(prompt, Sighting) and bool(prompt.neighbours)


def _is_classed(prompt: Prompt) -> bool:
    return isinstance(prompt, Sighting) and prompt.detected is not None


def _is_gone(one: Followed, t: int) -> bool:
    return not one.trail or abs(t - one.trail.t) > PATIENCE
