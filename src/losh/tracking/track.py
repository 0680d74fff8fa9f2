"""Track objects through a video with SAM 2, both ways from their prompts."""

from collections.abc import Iterator, Sequence
from itertools import islice

import cv2
import numpy as np

from losh.media.masks import Box, Rle, box_of
from losh.media.resizing import resize_frame
from losh.media.videos import Size, Video, frames_from
from losh.pretrained.prompts import Prompt
from losh.pretrained.sam2 import Encoded, Sam2, Track, Window
from losh.runtime.progress import Progress
from losh.tracking.batches import Found, follow_in_batches
from losh.tracking.carrying import SIDE, Skipped

BUFFER = 200 << 20
"""Bytes of frames that wait for the backward pass, and as many of features."""
COMPRESSION = 8
"""Of JPEG at quality 95, about."""
MARGIN, TIGHT = 0.15, 0.1
"""Share of the frame around the objects that is encoded with them, and that of a tight window."""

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
) -> list[list[Rle | None]]:
    """Return each object's mask in every frame; None where it is not seen.

    All objects share a frame's features. Below SAM 2's published input side, only a window around
    the objects is encoded, which wins back resolution (ours).

    Args:
        objects: the prompts of each. Tracking starts at the first; the others start it again where
            the object has been lost.
        step: SAM 2 sees at least one frame in so many. Optical flow carries the masks to the
            others, as long as it explains the picture and no object is lost. In a long absence
            of all objects, the others are tracked only if one has returned after them.
        is_tight: use a smaller window, and estimate flow at SAM 2's side. It suits a small side.
        scores: receives the confidence in each mask.
    """
    distinct = [prompts for i, prompts in enumerate(objects) if prompts not in objects[:i]]
    if not distinct:
        return []
    starts = [prompts[0].frame for prompts in distinct]
    onward, back = range(min(starts), video.count), range(max(starts) or -1, -1, -1)
    masks: list[list[Rle | None]] = [[None] * video.count for _ in distinct]
    encoder = _Encoder(sam, back, is_tight)
    with Progress(desc="track", total=len(onward) + len(back), unit="frame", leave=False) as bar:
        for numbers, images in (onward, images_of(video, onward)), (back, backwards(video, back)):
            for t, found in _follow(encoder, distinct, numbers, images, step):
                for i, mask in _noted(t, found, scores).items():
                    masks[i][t] = mask
                bar.update()
    return [masks[distinct.index(prompts)] for prompts in objects]


def retrack(
    sam: Sam2,
    video: Video,
    step: int,
    prompts: Sequence[Prompt],
    numbers: range,
    *,
    is_tight: bool = False,
    scores: Scores | None = None,
) -> Iterator[tuple[int, Rle | None]]:
    """Track one object from its first prompt through ascending or descending frames; see `track`.

    Yields each frame's number and mask, so that the caller may stop early.
    """
    images = (images_of if numbers.step > 0 else backwards)(video, numbers)
    with Progress(desc="track again", total=len(numbers), unit="frame", leave=False) as bar:
        for t, found in _follow(
            _Encoder(sam, range(0), is_tight), [prompts], numbers, images, step
        ):
            bar.update()
            yield t, _noted(t, found, scores)[0]


def _noted(t: int, found: Found, scores: Scores | None) -> dict[int, Rle | None]:
    """Return the masks, and add their confidences to `scores`."""
    if scores is not None:
        scores.update({(t, mask["counts"]): score for mask, score in found.values() if mask})
    return {i: mask for i, (mask, _) in found.items()}


def _follow(
    encoder: "_Encoder",
    objects: Sequence[Sequence[Prompt]],
    numbers: range,
    images: Iterator[np.ndarray],
    step: int,
) -> Iterator[tuple[int, Found]]:
    """Yield each frame's number and the masks of the objects started so far, in one direction."""
    if step == 1 and encoder.sam.batch > 1 and not encoder.sam.is_reduced:
        yield from follow_in_batches(encoder.sam, objects, numbers, images)
        return
    tracks: dict[int, Track] = {}
    latest: Found = {}
    seen: dict[int, Rle] = {}
    waiting: dict[int, Skipped] = {}
    passed: dict[int, np.ndarray] = {}
    tracked, absence = np.empty(0), 0
    for done, (t, image) in enumerate(zip(numbers, images, strict=True)):
        given = {i: p for i, prompts in enumerate(objects) for p in prompts if p.frame == t}
        new = [i for i in given if objects[i][0].frame == t]
        boxes = [box_of(one.mask) if one.mask else None for one in tracks.values()]
        may_skip = not new and len(waiting) + len(passed) + 1 < step and t != numbers[-1]
        if may_skip and absence >= step and not given:
            passed[t] = image
            continue
        if may_skip and None not in boxes:
            window = window_around(boxes, (image.shape[0], image.shape[1]), encoder.margin)
            if skipped := Skipped.attempt(image, tracked, seen, window, encoder.flow_side):
                waiting[t] = skipped
                continue
        boxes += [box_of(p.mask) if p.mask else p.box for p in given.values()]
        frame = encoder.encode(t, image, boxes)
        for one in tracks.values():
            one.advance(frame)
        for i in new + [i for i in given if i in tracks and tracks[i].mask is None]:
            tracks[i] = Track(encoder.sam, frame, given[i], len(numbers) - done)
        tracked, seen = image, {i: one.mask for i, one in tracks.items() if one.mask}
        before, latest = latest, {i: (one.mask, float(one.confidence)) for i, one in tracks.items()}
        absence = 0 if seen else absence + 1
        if passed:
            ends = {i: one.mask for i, one in tracks.items() if i not in new}
            yield from _look_back(encoder.sam, frame, ends, passed)
        for number, carried in waiting.items():
            yield number, _between(carried.blend(tracked, seen), before, latest)
        yield t, latest
        waiting.clear()
        passed.clear()


def _between(blended: Found, before: Found, after: Found) -> Found:
    """Score carried masks: the mean of both tracked frames, less half their disagreement."""
    return {
        i: (mask, (before[i][1] + after[i][1]) / 2 * (1 + agreement) / 2)
        for i, (mask, agreement) in blended.items()
    }


def _look_back(
    sam: Sam2, frame: Encoded, ends: dict[int, Rle | None], passed: dict[int, np.ndarray]
) -> Iterator[tuple[int, Found]]:
    """Yield the masks of the frames passed just before `frame`, which has the masks `ends`."""
    found: dict[int, Found] = {t: dict.fromkeys(ends, (None, 0.0)) for t in passed}
    tracks = {
        i: Track(sam, frame, Prompt(0, mask=mask), len(passed) + 1)
        for i, mask in ends.items()
        if mask
    }
    for t in reversed(passed):
        if not any(one.mask for one in tracks.values()):
            break
        earlier = sam.encode(passed[t], frame.window)
        for i, one in tracks.items():
            one.advance(earlier)
            found[t][i] = one.mask, float(one.confidence)
    yield from found.items()


class _Encoder:
    """Encodes windows, and keeps those of frames that both passes visit."""

    def __init__(self, sam: Sam2, again: range, is_tight: bool) -> None:
        self.sam, self.again = sam, again
        self.margin, self.flow_side = (TIGHT, sam.side) if is_tight else (MARGIN, SIDE)
        self.kept: dict[int, Encoded] = {}
        self.latest = -1

    def encode(self, t: int, image: np.ndarray, boxes: Sequence[Box | None]) -> Encoded:
        size = image.shape[0], image.shape[1]
        boxes = boxes if self.sam.is_reduced else [None]
        if frame := self.kept.pop(t, None):
            spare = np.subtract(window_around(boxes, size, self.margin / 2), frame.window)
            if (spare * (1, 1, -1, -1) >= 0).all():
                return frame
        frame = self.sam.encode(image, window_around(boxes, size, self.margin))
        has_room = len(self.kept) * sum(level.nbytes for level in frame.levels) < BUFFER
        if t > self.latest and t in self.again and has_room:
            self.kept[t], self.latest = frame, t
        return frame


def window_around(boxes: Sequence[Box | None], size: Size, margin: float) -> Window:
    """Return the window that holds the boxes; the whole frame if one is unknown.

    Args:
        margin: on every side, as a share of the frame's longer side.
    """
    if None in boxes:
        return 0, 0, size[1], size[0]
    corners, around = np.array(boxes), margin * max(size)
    left, top = np.maximum(corners[:, :2].min(0) - around, 0)
    right, bottom = np.minimum(np.ceil(corners[:, 2:].max(0) + around), size[::-1])
    return int(left), int(top), int(right), int(bottom)


def images_of(video: Video, numbers: range) -> Iterator[np.ndarray]:
    """Yield consecutive frames, all at the size of the video's first."""
    size = video.size
    for frame in islice(frames_from(video, numbers.start), len(numbers)):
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
