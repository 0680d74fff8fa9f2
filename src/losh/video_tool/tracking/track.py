"""Track objects through a video with SAM 2, both ways from their prompts."""

from collections.abc import Iterator, Sequence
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


def track(
    sam: Sam2,
    video: Video,
    objects: Sequence[Sequence[Prompt]],
    step: int = 1,
    *,
    is_tight: bool = False,
    scores: Scores | None = None,
    distractor_aware: bool = False,
) -> list[list[Rle | None]]:
    """Return each object's mask in every frame; None where it is not seen.

    Objects that are close share a frame's features. Below SAM 2's published input side, only
    windows around the objects are encoded, which wins back resolution (ours).

    Args:
        objects: the prompts of each. Tracking starts at the first; the others start it again where
            the object has been lost.
        step: SAM 2 sees at least one in so many changing frames; see `SkippingPropagation`.
        is_tight: use a smaller window, and estimate flow at SAM 2's side. It suits a small side.
        scores: receives the confidence in each mask.
        distractor_aware: let no two objects overlap, and accept one after an absence only by its
            colours. The neighbours of a `DetectionPrompt` never overlap it in any case.
    """
    distinct = [prompts for i, prompts in enumerate(objects) if prompts not in objects[:i]]
    if not distinct:
        return []
    starts = [prompts[0].frame for prompts in distinct]
    onward, back = range(min(starts), video.count), range(max(starts) or -1, -1, -1)
    masks: list[list[Rle | None]] = [[None] * video.count for _ in distinct]
    encoder, joined = Encoder(sam, back, is_tight), dict[int, int]()

    def run_pass(numbers: range, images: Iterator[np.ndarray]) -> None:
        for t, found in _propagate(
            encoder, distinct, numbers, images, step, distractor_aware, joined
        ):
            for i, mask in _noted(t, found, scores).items():
                masks[i][t] = mask
            bar.update()

    with Progress(desc="track", total=len(onward) + len(back), unit="frame", leave=False) as bar:
        run_pass(onward, images_of(video, onward))
        last = max(start for i, start in enumerate(starts) if i not in joined)
        needed = range(last or -1, -1, -1)  # a merged object needs no backward pass of its own
        bar.update(len(back) - len(needed))
        run_pass(needed, backwards(video, needed))
    return [masks[joined.get(i, i)] for i in map(distinct.index, objects)]


def retrack_object(
    sam: Sam2,
    video: Video,
    step: int,
    prompts: Sequence[Prompt],
    numbers: range,
    *,
    is_tight: bool = False,
    scores: Scores | None = None,
    distractor_aware: bool = False,
) -> Iterator[tuple[int, Rle | None]]:
    """Track one object from its first prompt through ascending or descending frames; see `track`.

    Yields each frame's number and mask, so that the caller may stop early.
    """
    images = (images_of if numbers.step > 0 else backwards)(video, numbers)
    with Progress(desc="track again", total=len(numbers), unit="frame", leave=False) as bar:
        for t, found in _propagate(
            Encoder(sam, range(0), is_tight), [prompts], numbers, images, step, distractor_aware, {}
        ):
            bar.update()
            yield t, _noted(t, found, scores)[0]


def _noted(t: int, found: FrameMasks, scores: Scores | None) -> dict[int, Rle | None]:
    """Return the masks, and add their confidences to `scores`."""
    if scores is not None:
        scores.update({(t, mask["counts"]): score for mask, score in found.values() if mask})
    return {i: mask for i, (mask, _) in found.items()}


def _propagate(
    encoder: Encoder,
    objects: Sequence[Sequence[Prompt]],
    numbers: range,
    images: Iterator[np.ndarray],
    step: int,
    distractor_aware: bool,
    joined: dict[int, int],
) -> Iterator[tuple[int, FrameMasks]]:
    """Yield each frame's number and the masks of the objects started so far, in one direction."""
    is_batched = step == 1 and encoder.sam.batch > 1 and not encoder.sam.is_reduced
    if is_batched and not distractor_aware and not any(map(has_neighbours, chain(*objects))):
        return track_in_batches(encoder.sam, objects, numbers, images)  # nothing to wait for
    kind = BatchedPropagation if is_batched else SkippingPropagation
    return kind(encoder, objects, numbers, step, distractor_aware, joined).propagate(images)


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
