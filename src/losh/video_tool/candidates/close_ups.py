"""Outline boxes in close-ups, four of which share one pass through SAM 2's encoder (ours).

A small input of its own for each would cost as much, but SAM 2 then spills into the background.
"""

from collections.abc import Iterator, Sequence
from itertools import batched

import numpy as np

from losh.core.media.masks import Box, Rle, Window
from losh.video_tool.pretrained.sam2 import Sam2, paste
from losh.video_tool.tracking.image_operations import crop_and_resize

TILES = (0, 0), (0, 1), (1, 0), (1, 1)
"""Row and column of each close-up on the sheet."""
MARGIN = 0.1
"""Around a box, as a share of its longer side."""
LOGIT_BIAS = 0.5
"""Added to the mean of SAM 2's hypotheses, which is too small where one of them is a part."""


def outline_close_ups(sam: Sam2, boxes: Sequence[tuple[np.ndarray, Box]]) -> Iterator[Rle | None]:
    """Yield the mask of each box in its frame, uint8 [H, W, 3] RGB; None if it is empty."""
    half = sam.side // 2
    for batch in batched(boxes, len(TILES), strict=False):
        sheet, placed = np.zeros((sam.side, sam.side, 3), np.uint8), []
        for (image, box), (row, column) in zip(batch, TILES, strict=False):
            left, top, right, bottom = window = _surroundings(box, image)
            x, y = column * half, row * half
            sheet[y : y + half, x : x + half] = crop_and_resize(image, window, half)
            corners = (np.reshape(box, (2, 2)) - (left, top)) / (right - left, bottom - top)
            on_sheet = tuple((corners.clip(0, 1) * half + (x, y)).ravel().tolist())
            placed.append((on_sheet, row, column, window, image.shape[:2]))
        encoded = sam.encode(sheet)
        for on_sheet, row, column, window, size in placed:
            single, several = (sam.logits(encoded, on_sheet, many)[0] for many in (False, True))
            mean = (single[0] + several.sum(0)) / (1 + len(several))
            yield paste(mean.chunk(2)[row].chunk(2, 1)[column] + LOGIT_BIAS, window, size)


def _surroundings(box: Box, image: np.ndarray) -> Window:
    """Return a window of at least one pixel: a detector's box may reach beyond the frame."""
    limits = np.array(image.shape[1::-1])
    margin = MARGIN * max(box[2] - box[0], box[3] - box[1])
    left, top = np.clip(np.subtract(box[:2], margin), 0, limits - 1).astype(int).tolist()
    right, bottom = np.clip(np.add(box[2:], margin), (left + 1, top + 1), limits)
    return left, top, int(right), int(bottom)
