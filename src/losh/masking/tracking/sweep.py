"""Follow objects in one direction of time; SAM 2 sees only the frames that need it (ours)."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import cv2
import numpy as np

from losh.core.media.masks import Box, Rle, box_of
from losh.masking.tracking.batches import Found
from losh.masking.tracking.carrying import SIDE, Skipped
from losh.masking.tracking.pictures import cut_square, reaches_edge, window_around
from losh.masking.tracking.trail import Trail
from losh.networks.pretrained.prompts import Prompt
from losh.networks.pretrained.sam2 import Encoded, Sam2, Track

BUFFER = 200 << 20
"""Bytes of frames that wait for the backward pass, and as many of features."""
MARGIN, TIGHT = 0.15, 0.1
"""Share of the frame around the objects that is encoded with them, and that of a tight window."""
AGREED = 0.6
"""IoU of the masks that flow carries from both sides, below which SAM 2 sees the frame."""
FAINT = 12
"""Difference in levels of 255 that noise and compression explain."""


class Encoder:
    """Encodes windows, and keeps those of frames that are visited again."""

    def __init__(self, sam: Sam2, again: range, is_tight: bool) -> None:
        self.sam, self.again = sam, again
        self.margin, self.flow_side = (TIGHT, sam.side) if is_tight else (MARGIN, SIDE)
        self.kept: dict[int, Encoded] = {}
        self.latest = -1

    def encode(self, t: int, image: np.ndarray, boxes: Sequence[Box | None]) -> Encoded:
        """Return the features of a window around the boxes; None stands for the whole frame."""
        size = image.shape[0], image.shape[1]
        boxes = boxes if self.sam.is_reduced else [None]
        frame = self.kept.pop(t, None)
        needed = window_around(boxes, size, self.margin / 2)
        if frame is None or (np.subtract(needed, frame.window) * (1, 1, -1, -1) < 0).any():
            frame = self.sam.encode(image, window_around(boxes, size, self.margin))
        has_room = len(self.kept) * sum(level.nbytes for level in frame.levels) < BUFFER
        if t >= self.latest and t in self.again and has_room:
            self.kept[t], self.latest = frame, t
        return frame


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
        self, encoder: Encoder, objects: Sequence[Sequence[Prompt]], numbers: range, step: int
    ) -> None:
        self.encoder, self.objects, self.numbers, self.step = encoder, objects, numbers, step
        self.tracks: dict[int, Track] = {}
        self.trails: dict[int, Trail] = {}
        self.latest: Found = {}
        """In `image`, the last frame that SAM 2 saw."""
        self.image = np.empty(0)

    def through(self, images: Iterator[np.ndarray]) -> Iterator[tuple[int, Found]]:
        """Yield each frame's number and the objects started so far."""
        waiting: list[_Waiting] = []
        for t, image in zip(self.numbers, images, strict=True):
            given = self._starting(t)
            if self.step > 1 and self.tracks and not given:
                if not waiting and self._is_still(image):
                    yield t, self.latest
                    continue
                may_wait = len(waiting) + 1 < self.step and t != self.numbers[-1]
                if may_wait and (one := self._attempt(t, image)):
                    waiting.append(one)
                    continue
            frame, found = self._look(t, image)
            between = self._carried(waiting, image, found)
            if between is None:
                for track in self.tracks.values():
                    track.forget()
                for one in waiting:
                    yield one.t, self._accept(one.t, one.image, *self._look(one.t, one.image))
                self.encoder.kept[t] = frame
                frame, found = self._look(t, image)
            yield from (between or {}).items()
            yield t, self._accept(t, image, frame, found)
            waiting.clear()

    def _prompts(self, t: int) -> dict[int, Prompt]:
        return {i: p for i, prompts in enumerate(self.objects) for p in prompts if p.frame == t}

    def _starting(self, t: int) -> dict[int, Prompt]:
        """Return the prompts that start an object in frame `t`, or a lost one again."""
        return {
            i: prompt
            for i, prompt in self._prompts(t).items()
            if (not self.latest[i][0] if i in self.latest else self.objects[i][0].frame == t)
        }

    def _seen(self) -> dict[int, Rle]:
        return {i: mask for i, (mask, _) in self.latest.items() if mask}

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
        boxes = [self.trails[i].reach(t) for i in seen]
        window = window_around(boxes, image.shape[:2], self.encoder.margin)
        carried = Skipped.attempt(image, self.image, seen, window, self.encoder.flow_side)
        return carried and _Waiting(t, image, carried)

    def _look(self, t: int, image: np.ndarray) -> tuple[Encoded, Found]:
        """Advance all tracks, in a window that cuts none of their masks."""
        size = image.shape[:2]
        boxes = [self.trails[i].reach(t) if i in self.trails else None for i in self.tracks]
        boxes += [box_of(p.mask) if p.mask else p.box for p in self._starting(t).values()]
        frame, unsought = self.encoder.encode(t, image, boxes), set(self._seen())
        while True:
            for track in self.tracks.values():
                track.advance(frame)
            now = {i: box_of(track.mask) for i, track in self.tracks.items() if track.mask}
            beyond = [box for box in now.values() if reaches_edge(box, frame.window, size)]
            if (gone := unsought - now.keys()) and frame.window != (0, 0, *size[::-1]):
                unsought -= gone
                beyond += self._jumped(gone, self.encoder.sam.encode(image))
            if not beyond:
                return frame, {i: (o.mask, float(o.confidence)) for i, o in self.tracks.items()}
            boxes += [frame.window, window_around(beyond, size, self.encoder.margin)]
            frame = self.encoder.encode(t, image, boxes)
            for track in self.tracks.values():
                track.forget()

    def _jumped(self, gone: set[int], whole: Encoded) -> list[Box]:
        """Return the boxes of objects that have left the window, but not the frame."""
        for i in gone:
            self.tracks[i].forget()
            self.tracks[i].advance(whole)
        return [box_of(mask) for i in gone if (mask := self.tracks[i].mask)]

    def _carried(
        self, waiting: list[_Waiting], image: np.ndarray, after: Found
    ) -> dict[int, Found] | None:
        """Return the masks of the waiting frames; None unless the frame after them agrees."""
        seen, between = {i: mask for i, (mask, _) in after.items() if mask}, {}
        if waiting and seen.keys() != self._seen().keys():
            return None
        for one in waiting:
            between[one.t] = dict(self.latest)
            for i, (mask, agreement) in (
                one.carried.blend(image, seen) if one.carried else {}
            ).items():
                assert one.carried
                is_cut = mask and reaches_edge(box_of(mask), one.carried.window, one.carried.size)
                if agreement < AGREED or is_cut:
                    return None
                score = (self.latest[i][1] + after[i][1]) / 2 * (1 + agreement) / 2
                between[one.t][i] = mask, score
        return between

    def _accept(self, t: int, image: np.ndarray, frame: Encoded, found: Found) -> Found:
        """Make a frame the latest, and start the objects that it prompts."""
        starting, self.latest, self.image = self._starting(t), found, image
        for i, prompt in starting.items():
            if not found.get(i, (None,))[0]:
                track = Track(self.encoder.sam, frame, prompt, len(self.numbers))
                self.tracks[i], found[i] = track, (track.mask, float(track.confidence))
        for i, (mask, _) in found.items():
            if mask:
                self.trails.setdefault(i, Trail()).add(t, mask)
            else:
                self.tracks[i].forget()
                if i in self.trails:
                    self.trails[i].is_lost = True
        return found
