"""Choose the windows of a frame that SAM 2 sees, and encode no window twice."""

from collections.abc import Iterator, Sequence
from itertools import combinations, islice

import numpy as np

from losh.core.media.masks import Box, Window, box_iou
from losh.core.media.videos import Size
from losh.video_tool.pretrained.sam2 import Encoded, Sam2
from losh.video_tool.tracking.flow_warping import SIDE
from losh.video_tool.tracking.image_operations import contains, window_around

BUFFER = 200 << 20
"""Bytes of frames that wait for the backward pass, and as many of features."""
MARGIN, TIGHT = 0.15, 0.07
"""Share of the frame around the objects that is encoded with them, and that of a tight window."""
WINDOWS, DETAIL = 3, 3.0
"""Most windows of a frame, and how many times its own area an object's window may have."""


class Encoder:
    """Encodes windows, and keeps those of frames that are visited again."""

    def __init__(self, sam: Sam2, again: range, is_tight: bool) -> None:
        self.sam, self.again = sam, again
        self.margin, self.flow_side = (TIGHT, sam.side) if is_tight else (MARGIN, SIDE)
        self.kept: dict[int, list[Encoded]] = {}
        self.latest, self.current = -1, -1
        self.windows: list[Encoded] = []
        """Of the frame `current`."""

    def groups(self, boxes: Sequence[Box | None], size: Size) -> list[list[int]]:
        """Return the indices of the boxes that share a window.

        Those that are close must. Others do unless that costs much detail, or there are too many.
        """
        groups = [[k] for k in range(len(boxes))]
        if not self.sam.is_reduced:
            return [[*range(len(boxes))]] if boxes else []

        def around(group: list[int], margin: float = self.margin) -> Window:
            return window_around([boxes[k] for k in group], size, margin)

        def loss(pair: tuple[list[int], list[int]]) -> float:
            if box_iou(*(around(group, self.margin / 4) for group in pair)):
                return 0.0
            return 1 / min(box_iou(around(group), around(pair[0] + pair[1])) for group in pair)

        while len(groups) > 1:
            pair = min(combinations(groups, 2), key=loss)
            if loss(pair) > DETAIL and len(groups) <= WINDOWS:
                break
            groups = [group for group in groups if group not in pair] + [sorted(pair[0] + pair[1])]
        return groups

    def encode(self, t: int, image: np.ndarray, boxes: Sequence[Box | None]) -> Encoded:
        """Return the features of a window around the boxes; None stands for the whole frame."""
        size = image.shape[0], image.shape[1]
        boxes = boxes if self.sam.is_reduced else [None]
        if t != self.current:
            self.current, self.windows = t, self.kept.pop(t, [])
        needed, wanted = (window_around(boxes, size, self.margin * share) for share in (0.5, 1))
        for frame in self.windows:
            if contains(frame.window, needed) and box_iou(frame.window, wanted) > 1 / DETAIL:
                return frame
        self.windows.append(self.sam.encode(image, wanted))
        held = sum(map(len, self.kept.values())) * sum(x.nbytes for x in self.windows[-1].levels)
        if t >= self.latest and t in self.again and held < BUFFER:
            self.kept[t], self.latest = self.windows, t
        return self.windows[-1]

    def ahead(self, numbers: range, images: Iterator[np.ndarray]) -> Iterator[np.ndarray]:
        """Yield the images, after encoding them whole and in batches."""
        for start in range(0, len(numbers), self.sam.batch):
            batch = [*islice(images, self.sam.batch)]
            for t, frame in zip(numbers[start:], self.sam.encode_all(batch), strict=False):
                self.kept[t] = [frame]
            yield from batch
