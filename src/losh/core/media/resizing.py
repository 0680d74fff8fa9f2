"""Resize frames, masks and flow, warp by flow, and compute the network's input size."""

from dataclasses import dataclass
from typing import Any, Literal

import cv2
import numpy as np
from PIL import Image

Filter = Literal["area", "pil_bilinear"]
"""`area` (ours): OpenCV's area means to shrink, bilinear to enlarge. `pil_bilinear` (published):
Pillow's antialiased bilinear filter. Masks take the nearest neighbour, see `resize_mask`.
"""


@dataclass(frozen=True)
class InputSize:
    """The size of the network's input in pixels, and the filter that resizes frames to it."""

    short_side: int
    long_side: int
    resize_filter: Filter = "area"

    @classmethod
    def from_config(cls, config: dict[str, Any]) -> InputSize:
        """Read a model file's configuration; without a filter it was trained with `area`."""
        return cls(config["short_side"], config["long_side"], config.get("resize_filter", "area"))

    def size_of(self, height: int, width: int) -> tuple[int, int]:
        """Height and width, in pixels, that a frame has at the network's input."""
        return network_size(height, width, self.short_side, self.long_side)

    def resize(self, frame: np.ndarray, size: tuple[int, int]) -> np.ndarray:
        """Resize uint8 [H, W, 3] to `size` = (height, width)."""
        return resize_frame(frame, size, self.resize_filter)


class TorchvisionSize(InputSize):
    """Rounds as torchvision's `Resize` with a `max_size`, which no side exceeds (SAMWISE)."""

    def size_of(self, height: int, width: int) -> tuple[int, int]:
        short, long = self.short_side, self.short_side * max(height, width) // min(height, width)
        if long > self.long_side:
            short, long = max(1, self.long_side * short // long), self.long_side
        return (short, long) if height <= width else (long, short)


def network_size(height: int, width: int, short_side: int, long_side: int) -> tuple[int, int]:
    """Compute height and width, in pixels, of a resized frame with the same aspect.

    The short side is `short_side`, or less if the long side would exceed `long_side`. Published
    (MTTR, ReferFormer): the short side is rounded, the long side is truncated.
    """
    short, long = sorted((height, width))
    if long * short_side > long_side * short:
        short_side = max(1, round(long_side * short / long))
    other = short_side * long // short
    return (short_side, other) if height <= width else (other, short_side)


def resize_frame(
    frame: np.ndarray, size: tuple[int, int], resize_filter: Filter = "area"
) -> np.ndarray:
    """Resize uint8 [H, W, 3] to `size` = (height, width)."""
    if frame.shape[:2] == size:
        return frame
    if resize_filter == "pil_bilinear":
        image = Image.fromarray(frame).resize(size[::-1], Image.Resampling.BILINEAR)
        return np.asarray(image)
    shrinks = size[0] < frame.shape[0]
    return cv2.resize(
        frame, size[::-1], interpolation=cv2.INTER_AREA if shrinks else cv2.INTER_LINEAR
    )


def resize_mask(
    mask: np.ndarray, size: tuple[int, int], resize_filter: Filter = "area"
) -> np.ndarray:
    """Resize bool [H, W] to `size` = (height, width), nearest neighbour.

    With the frames' filter `area` it is OpenCV's, with `pil_bilinear` PyTorch's (published). That
    computes in float32, and so takes some rows and columns from the next pixel.
    """
    if mask.shape == size:
        return mask
    if resize_filter == "pil_bilinear":
        for axis, (old, new) in enumerate(zip(mask.shape, size, strict=True)):
            source = np.arange(new, dtype=np.float32) * (np.float32(old) / np.float32(new))
            mask = mask.take(source.astype(np.intp), axis, mode="clip")
        return mask.astype(bool, copy=False)
    return cv2.resize(mask.astype(np.uint8), size[::-1], interpolation=cv2.INTER_NEAREST).astype(
        bool
    )


def resize_flow(flow: np.ndarray, size: tuple[int, int]) -> np.ndarray:
    """Resize a field [2, h, w] to `size` and scale its vectors to pixels of the new grid."""
    _, height, width = flow.shape
    if (height, width) == size:
        return flow
    resized = cv2.resize(np.moveaxis(flow, 0, -1), size[::-1], interpolation=cv2.INTER_LINEAR)
    return np.moveaxis(resized * np.array([size[1] / width, size[0] / height], np.float32), -1, 0)


def warp(image: np.ndarray, flow: np.ndarray) -> np.ndarray:
    """Return image(x + flow(x)), bilinear; the border continues outside. `flow`: [H, W, 2], px."""
    y, x = np.indices(flow.shape[:2], np.float32) + flow.transpose(2, 0, 1)[::-1]
    return cv2.remap(image, x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
