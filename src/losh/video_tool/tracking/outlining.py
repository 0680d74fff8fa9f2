"""Outline the object of a prompt at full detail: in a close-up, and apart from its neighbours."""

import numpy as np

from losh.core.media.masks import Box, Rle, box_of, decode, encode, encode_mask, mask_iou, union
from losh.video_tool.pretrained.prompts import DetectionPrompt, Outline, Prompt
from losh.video_tool.pretrained.sam2 import Encoded, Sam2
from losh.video_tool.tracking.image_operations import fill_holes, reaches_edge, window_around

MARGIN = 0.25
"""Around the object in its close-up, as a share of its longer side."""
FILL_HOLES_IOU = 0.9
"""Expected IoU from which another of SAM 2's outputs may close holes. Those that cover a car's
windows lie above it, and those that cover a bicycle's gaps below."""


def outline(sam: Sam2, image: np.ndarray, prompt: Prompt) -> tuple[Rle | None, float]:
    """Return the mask of a box or a rough mask, and the IoU that SAM 2 expects of it.

    Args:
        image: the prompt's frame, uint8 [H, W, 3] RGB.
    """
    if isinstance(prompt, Outline):
        return prompt.mask, 1.0
    sam, size = sam.at_full_detail(), image.shape[:2]
    detected = prompt.detected if isinstance(prompt, DetectionPrompt) else prompt.box
    boxes = [box for box in (detected, prompt.mask and box_of(prompt.mask)) if box]
    longer = max(max(right - left, bottom - top) for left, top, right, bottom in boxes)
    for margin in MARGIN * max(longer, 32) / max(size), 1:
        frame = sam.encode(image, window_around(boxes, size, margin))
        mask, quality = _read(sam, frame, prompt, detected)
        if not mask or not reaches_edge(box_of(mask), frame.window, size):
            break
    neighbours = prompt.neighbours if isinstance(prompt, DetectionPrompt) else ()
    return mask and _closed(sam, frame, mask, neighbours), quality


def _closed(sam: Sam2, frame: Encoded, mask: Rle, neighbours: tuple[Rle, ...]) -> Rle:
    """Add the holes of a mask that are part of the object; see `FILL_HOLES_IOU`."""
    pixels = decode(mask)
    if (holes := fill_holes(pixels) & ~decode(union([mask, *neighbours]))).any():
        for other, quality in sam.segment(frame, box_of(mask), several=True):
            if quality >= FILL_HOLES_IOU:
                pixels |= holes & decode(other)
    return encode_mask(pixels)


def _read(sam: Sam2, frame: Encoded, prompt: Prompt, box: Box | None) -> tuple[Rle | None, float]:
    if box is None:
        assert prompt.mask
        return sam.redrawn(frame, prompt.mask)
    (logits,), (quality,) = sam.logits(frame, box, several=False)
    mask = frame.paste(logits)
    if not isinstance(prompt, DetectionPrompt) or not prompt.mask:
        return mask, float(quality)
    if mask_iou(mask, prompt.mask) < 0.4:
        return sam.redrawn(frame, prompt.mask)
    assert mask
    pixels = decode(mask)
    for neighbour in prompt.neighbours:
        # A pixel goes to the neighbour if the rough outline and the close-up both say so.
        around = tuple(np.clip(box_of(neighbour), frame.window[:2] * 2, frame.window[2:] * 2))
        theirs = frame.paste(sam.logits(frame, around, several=False)[0][0])
        if theirs:
            pixels &= ~(decode(theirs) & decode(neighbour))
    return encode(pixels) or mask, float(quality)
