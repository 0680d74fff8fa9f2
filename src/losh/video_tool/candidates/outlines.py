"""SAM 2's rough outlines in key frames: of boxes, under a grid of points, and in a later frame."""

from collections.abc import Iterator, Sequence
from itertools import groupby, product

import numpy as np
import torch

from losh.core.media.masks import Box, Rle, box_iou, box_of, mask_iou, union
from losh.core.params import ZeroShotParams
from losh.core.runtime.progress import Progress
from losh.video_tool.candidates.close_ups import outline_close_ups
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.regions import Region, region_of
from losh.video_tool.pretrained.detectors import SAME
from losh.video_tool.pretrained.prompts import Outline
from losh.video_tool.pretrained.sam2 import Encoded, Sam2, Track

UNNAMED = 0.1
"""Confidence in a region that no detector takes for the subject."""
WHOLE = 0.85
"""IoU above which the region of a garment is the whole person."""
GRID = 7
"""Points along each side of a frame that prompt class-free regions."""
ON_DEVICE = 16
"""Key frames whose features stay on a GPU, 21 MB each at 1024 px. Others wait on the host."""


class KeyFrameSegmenter:
    """Segments objects in one video's key frames. No frame or box goes through SAM 2 twice."""

    def __init__(
        self, sam: Sam2, frames: KeyFrames, params: ZeroShotParams, device: torch.device
    ) -> None:
        self.sam, self.frames, self.params, self.device = sam, frames, params, device
        self.encoded: dict[int, Encoded] = {}
        self.outlines: dict[tuple[int, Box], Rle | None] = {}
        self.qualities: dict[tuple[int, Box], float] = {}

    def without_class(self, t: int) -> list[Region]:
        """Return the regions under a grid of points, but for those that span the frame."""
        height, width = self._encode(t).size
        regions = []
        grid = product(np.linspace(0, 1, GRID + 2)[1:-1].tolist(), repeat=2)
        points = [(x * width, y * height) for x, y in grid]
        for hypotheses in self.sam.segment_all(self._encode(t), points, several=True):
            for mask, quality in hypotheses:
                left, _, right, _ = box_of(mask)
                if quality > 0.7 and right - left < 0.9 * width:
                    regions.append(region_of(t, self.frames[t], mask, UNNAMED * quality))
        return regions

    def _followed(self, region: Region, t: int) -> Rle | None:
        """Return where SAM 2 finds the object of a region in key frame `t`."""
        track = Track(self.sam, self._encode(region.frame), Outline(0, mask=region.mask), 2)
        track.advance(self._encode(t))
        return track.mask

    def _encode(self, t: int, later: Sequence[int] = ()) -> Encoded:
        """Return a frame's features. A GPU encodes frames that are needed `later` with it."""
        if t not in self.encoded:
            new = [n for n in dict.fromkeys([t, *later]) if n not in self.encoded][: self.sam.batch]
            images = [self.frames[n].image for n in new]
            for n, frame in zip(new, self.sam.encode_all(images), strict=True):
                stays = self.device.type == "cpu" or len(self.encoded) < ON_DEVICE
                self.encoded[n] = frame if stays else frame.to(torch.device("cpu"))
        return self.encoded[t] if self.device.type == "cpu" else self.encoded[t].to(self.device)

    def _outline_all(self, boxes: list[tuple[int, Box]]) -> None:
        """Add the masks of boxes, each with its frame's number, to `outlines`."""
        new = [key for key in boxes if key not in self.outlines]
        if self.params.close_ups:
            masks = outline_close_ups(self.sam, [(self.frames[t].image, box) for t, box in new])
        else:
            masks = self._outline_in_frames(new)
        if new:
            shown = Progress(masks, "outline", len(new), unit="box", leave=False)
            self.outlines.update(zip(new, shown, strict=True))

    def _outline_in_frames(self, boxes: list[tuple[int, Box]]) -> Iterator[Rle | None]:
        for t, group in groupby(boxes, key=lambda one: one[0]):
            frame, own = self._encode(t, [n for n, _ in boxes]), [box for _, box in group]
            for box, masks in zip(own, self.sam.segment_all(frame, own, several=True), strict=True):
                self.qualities[t, box] = max((quality for _, quality in masks), default=0.0)
                yield self._outline(box, masks)

    @staticmethod
    def _outline(box: Box, masks: list[tuple[Rle, float]]) -> Rle | None:
        """Return the mask of a box: of SAM 2's hypotheses, a sure one that fills it.

        Hypotheses that mostly agree with that one are added: each tends to miss another limb.
        """
        if not masks:
            return None
        merits = [quality + box_iou(box, box_of(mask)) for mask, quality in masks]
        best = masks[np.argmax(merits)][0]
        return union([mask for mask, _ in masks if mask_iou(mask, best) > SAME])
