"""Frame skipping: in a pass through a shot, SAM 2 sees only the frames that need it (ours)."""

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from losh.core.media.masks import box_of
from losh.video_tool.tracking.flow_warping import SkippedFrame
from losh.video_tool.tracking.image_operations import reaches_edge, window_around
from losh.video_tool.tracking.propagation import Propagation, has_neighbours
from losh.video_tool.tracking.tracked_objects import FrameMasks

MIN_AGREEMENT = 0.6
"""IoU of the masks that flow warps from both sides, below which SAM 2 sees the frame."""


@dataclass(frozen=True)
class _Pending:
    t: int
    image: np.ndarray
    warped: SkippedFrame | None
    """None if no object is in view."""


class SkippingPropagation(Propagation):
    """One pass through a shot, with frame skipping.

    An object around which nothing changes keeps its mask, at no cost. Up to `step - 1` frames
    that optical flow explains wait for the next one that SAM 2 sees. They get warped masks if that
    frame confirms them; otherwise SAM 2 goes back and sees each of them.
    """

    def propagate(self, images: Iterator[np.ndarray]) -> Iterator[tuple[int, FrameMasks]]:
        """Yield each frame's number and the objects started so far."""
        waiting: list[_Pending] = []
        for t, image in zip(self.numbers, images, strict=True):
            if self.step > 1 and self.objects and not self.starting(t):
                if not waiting and len(self.still(image)) == len(self.objects):
                    yield t, self.latest
                    continue
                if len(waiting) + 1 < self.step and (one := self._attempt(t, image)):
                    waiting.append(one)
                    continue
            yield from self._catch_up(waiting, t, image)
            waiting.clear()

    def _attempt(self, t: int, image: np.ndarray) -> _Pending | None:
        """Warp the masks to a frame by flow; None if SAM 2 must see it."""
        if t == self.numbers[-1] or any(has_neighbours(prompt) for _, prompt in self.prompts[t]):
            return None
        if not (seen := self.in_view()):
            return _Pending(t, image, None)
        boxes = [self.search_region(i, t) for i in seen]
        window = window_around(boxes, image.shape[:2], self.encoder.margin)
        warped = SkippedFrame(image, self.image, seen, window, self.encoder.flow_side)
        return _Pending(t, image, warped) if warped.is_explained else None

    def _catch_up(
        self, waiting: list[_Pending], t: int, image: np.ndarray
    ) -> Iterator[tuple[int, FrameMasks]]:
        """Let SAM 2 see frame `t`, and yield it after the frames that have waited for it."""
        frames = self.predict(t, image)
        if (between := self._interpolated(waiting, image)) is not None:
            yield from between.items()
        else:
            self.undo()
            for one in waiting:
                yield one.t, self.accept(one.t, one.image, self.predict(one.t, one.image))
            self.encoder.kept[t] = frames  # so that they are not encoded again
            frames = self.predict(t, image)
        yield t, self.accept(t, image, frames)

    def _interpolated(
        self, waiting: list[_Pending], image: np.ndarray
    ) -> dict[int, FrameMasks] | None:
        """Return the masks of the waiting frames; None unless the frame after them agrees."""
        seen, between = {i: one.mask for i, one in self.objects.items() if one.mask}, {}
        if waiting and seen.keys() != self.in_view().keys():
            return None
        for one in waiting:
            between[one.t] = dict(self.latest)
            if one.warped is None:
                continue
            for i, (mask, agreement) in one.warped.blend(image, seen).items():
                is_cut = mask and reaches_edge(box_of(mask), one.warped.window, one.warped.size)
                if agreement < MIN_AGREEMENT or is_cut:
                    return None
                score = (self.latest[i][1] + float(self.objects[i].track.confidence)) / 2
                between[one.t][i] = mask, score * (1 + agreement) / 2
        return between
