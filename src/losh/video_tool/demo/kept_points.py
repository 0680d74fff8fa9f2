"""Find the earlier points at whose frames a click's change has stopped (ours).

A point holds in its own frame, so such a frame keeps what a later click has taken from the others.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from losh.core.media.masks import Rle, decode
from losh.core.media.resizing import resize_mask
from losh.core.media.videos import Size
from losh.video_tool.predict.corrections import Correction
from losh.video_tool.pretrained.prompts import Prompt


@dataclass(frozen=True)
class Step:
    """The shown masks of all frames, before and after a correction."""

    before: Sequence[Rle]
    after: Sequence[Rle]
    size: Size
    """Of the frame in which points are given."""
    is_inverse: bool

    def kept_points(self, parts: Correction, known: Sequence[Prompt]) -> tuple[Prompt, ...]:
        """Return the points that hold against the last of `parts`, or still against earlier ones.

        Args:
            known: the result for the step before.
        """
        points = [part for part in parts if isinstance(part, Prompt) and part.point]
        last = points[-1] if points and points[-1] is parts[-1] else None
        return tuple(
            one
            for one in points
            if (one in known or (last and self._stops(one, last)))
            and _has(self._mask(self.after, one.frame), one) == self._adds(one)
        )

    def _stops(self, point: Prompt, click: Prompt) -> bool:
        if point.exclude == click.exclude or point.frame == click.frame:
            return False
        way = 1 if click.frame > point.frame else -1
        for t in range(point.frame + way, click.frame + way, way):
            if (change := self._change(t, click)).any():
                # A fast object is elsewhere in the next frame, but it does not vanish at once.
                is_sudden = 2 * self._change(point.frame, click).sum() < change.sum()
                return _has(change, point) or (is_sudden and t == point.frame + way)
        return False

    def _change(self, t: int, click: Prompt) -> np.ndarray:
        before, after = self._mask(self.before, t), self._mask(self.after, t)
        return after & ~before if self._adds(click) else before & ~after

    def _mask(self, masks: Sequence[Rle], t: int) -> np.ndarray:
        return resize_mask(decode(masks[t]), self.size)

    def _adds(self, point: Prompt) -> bool:
        return point.exclude == self.is_inverse


def _has(pixels: np.ndarray, prompt: Prompt) -> bool:
    assert prompt.point is not None
    return bool(pixels[int(prompt.point[1]), int(prompt.point[0])])


def notes_on(kept: Sequence[Prompt], is_inverse: bool) -> list[str]:
    """Name the frames that keep these points, and say how to take them back."""
    notes = []
    for adds, did, undoes in (True, "added", "removes"), (False, "removed", "adds"):
        frames = sorted({one.frame for one in kept if (one.exclude == is_inverse) == adds})
        if frames:
            who = f"frames {', '.join(map(str, frames))} keep" if frames[1:] else ""
            notes.append(
                f"{who or f'frame {frames[0]} keeps'} what you {did} there, so a later click stops "
                f'short of it. To change that, go there, choose "{undoes}" and click your point'
            )
    return notes
