"""Choose the window of a frame that SAM 2 sees, and encode no window twice."""

from collections.abc import Iterator, Sequence
from itertools import islice

import numpy as np

from losh.core.media.masks import Box
from losh.masking.tracking.carrying import SIDE
from losh.masking.tracking.pictures import window_around
from losh.networks.pretrained.sam2 import Encoded, Sam2

BUFFER = 200 << 20
"""Bytes of frames that wait for the backward pass, and as many of features."""
MARGIN, TIGHT = 0.15, 0.1
"""Share of the frame around the objects that is encoded with them, and that of a tight window."""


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

    def ahead(self, numbers: range, images: Iterator[np.ndarray]) -> Iterator[np.ndarray]:
        """Yield the images, after encoding them whole and in batches."""
        for start in range(0, len(numbers), self.sam.batch):
            batch = [*islice(images, self.sam.batch)]
            self.kept.update(zip(numbers[start:], self.sam.encode_all(batch), strict=False))
            yield from batch
