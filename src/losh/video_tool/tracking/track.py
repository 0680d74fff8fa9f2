"""Track objects through a video with SAM 2, both ways from their prompts."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, islice

import cv2
import numpy as np

from losh.core.media.masks import Rle
from losh.core.media.resizing import resize_frame
from losh.core.media.videos import Video
from losh.core.runtime.progress import Progress
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.pretrained.sam2 import Sam2
from losh.video_tool.tracking.batches import BatchedPropagation, track_in_batches
from losh.video_tool.tracking.encoder import BUFFER, Encoder
from losh.video_tool.tracking.frame_skipping import SkippingPropagation
from losh.video_tool.tracking.propagation import has_neighbours
from losh.video_tool.tracking.tracked_objects import FrameMasks

COMPRESSION = 8
"""Of JPEG at quality 95, about."""

Scores = dict[tuple[int, str], float]
"""Confidence in masks, 0 to 1, by their frames' numbers and their run lengths."""


@dataclass(frozen=True)
class Tracking:
    """How SAM 2 goes through a video.

    Objects that are close share a frame's features. Below SAM 2's published input side, only
    windows around the objects are encoded, which wins back resolution (ours).
    """

    sam: Sam2
    video: Video
    step: int = 1
    """SAM 2 sees at least one in so many changing frames; see `SkippingPropagation`."""
    is_tight: bool = False
    """Use a smaller window, and estimate flow at SAM 2's side. It suits a small side."""
    distractor_aware: bool = False
    """Let no two objects overlap, and accept one after an absence only by its colours. The
    neighbours of a `DetectionPrompt` never overlap it in any case."""
    scores: Scores = field(default_factory=dict)
    """Receives the confidence in each mask."""

    def track(self, objects: Sequence[Sequence[Prompt]]) -> list[list[Rle | None]]:
        """Return each object's mask in every frame; None where it is not seen.

        Args:
            objects: the prompts of each. Tracking starts at the first; the others start it again
                where the object has been lost.
        """
        distinct = [prompts for i, prompts in enumerate(objects) if prompts not in objects[:i]]
        if not distinct:
            return []
        starts, count = [prompts[0].frame for prompts in distinct], self.video.count
        onward, back = range(min(starts), count), range(max(starts) or -1, -1, -1)
        masks: list[list[Rle | None]] = [[None] * count for _ in distinct]
        encoder, joined = Encoder(self.sam, back, self.is_tight), dict[int, int]()

        def run_pass(numbers: range) -> None:
            for t, found in self._propagate(encoder, distinct, numbers, joined):
                for i, (mask, _) in found.items():
                    masks[i][t] = mask
                bar.update()

        with Progress(None, "track", len(onward) + len(back), unit="frame", leave=False) as bar:
            run_pass(onward)
            last = max(start for i, start in enumerate(starts) if i not in joined)
            needed = range(last or -1, -1, -1)  # a merged object needs no backward pass of its own
            bar.update(len(back) - len(needed))
            run_pass(needed)
        return [masks[joined.get(i, i)] for i in map(distinct.index, objects)]

    def retrack(
        self, prompts: Sequence[Prompt], numbers: range
    ) -> Iterator[tuple[int, Rle | None]]:
        """Track one object from its first prompt through ascending or descending frames.

        Yields each frame's number and mask, so that the caller may stop early.
        """
        encoder = Encoder(self.sam, range(0), self.is_tight)
        with Progress(desc="track again", total=len(numbers), unit="frame", leave=False) as bar:
            for t, found in self._propagate(encoder, [prompts], numbers, {}):
                bar.update()
                yield t, found[0][0]

    def _propagate(
        self,
        encoder: Encoder,
        objects: Sequence[Sequence[Prompt]],
        numbers: range,
        joined: dict[int, int],
    ) -> Iterator[tuple[int, FrameMasks]]:
        """Yield each frame's number and the objects started so far, in one direction."""
        images = (images_of if numbers.step > 0 else backwards)(self.video, numbers)
        is_batched = self.step == 1 and self.sam.batch > 1 and not self.sam.is_reduced
        if is_batched and not (self.distractor_aware or any(map(has_neighbours, chain(*objects)))):
            frames = track_in_batches(self.sam, objects, numbers, images)  # nothing to wait for
        else:
            kind = BatchedPropagation if is_batched else SkippingPropagation
            propagation = kind(encoder, objects, numbers, self.step, self.distractor_aware, joined)
            frames = propagation.propagate(images)
        for t, found in frames:
            self.scores.update({(t, mask["counts"]): x for mask, x in found.values() if mask})
            yield t, found


def images_of(video: Video, numbers: range) -> Iterator[np.ndarray]:
    """Yield consecutive frames, all at the size of the video's first."""
    size = video.size
    for frame in islice(video.frames(numbers.start), len(numbers)):
        yield resize_frame(frame.image, size)


def backwards(video: Video, numbers: range) -> Iterator[np.ndarray]:
    """Yield the frames of a descending range, in bounded memory and without temporary files.

    A video decodes forwards only. So it is read in blocks, and a long block waits as JPEG.
    """
    fit = max(1, BUFFER // (3 * video.size[0] * video.size[1]))
    for start in range(0, len(numbers), fit * COMPRESSION):
        block = numbers[start : start + fit * COMPRESSION][::-1]
        if len(block) <= fit:
            yield from reversed(list(images_of(video, block)))
            continue
        packed = [cv2.imencode(".jpg", image)[1] for image in images_of(video, block)]
        while packed:
            yield np.asarray(cv2.imdecode(packed.pop(), cv2.IMREAD_COLOR))
