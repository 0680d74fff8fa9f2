"""The transform from stored frames to the network's input, for frames, masks, boxes and flow."""

from collections.abc import Callable
from dataclasses import dataclass, replace

import cv2
import numpy as np

from losh.core.media.resizing import Filter, resize_flow, resize_frame, resize_mask
from losh.core.params import ColourParams

MIRROR = np.array([-1, 1], np.float32)[:, None, None]
"""Signs of a mirrored flow's u and v."""


@dataclass(frozen=True)
class Crop:
    """A part of a frame that was resized to `before` = (height, width), in pixels of that size."""

    before: tuple[int, int]
    top: int
    left: int
    height: int
    width: int


@dataclass(frozen=True)
class Transform:
    """Resize a frame to `size` = (height, width), or resize, crop and resize it; then mirror it.

    `colour` changes frames alone, before or after that, by `seed` and, where each frame has its own
    change, the frame's position. With `mirrors_first` the same part is shown, but it is mirrored
    before it is resized: the nearest neighbours of a mask are then others.
    """

    size: tuple[int, int]
    crop: Crop | None = None
    mirrored: bool = False
    resize_filter: Filter = "area"
    colour: ColourParams | None = None
    seed: tuple[int, ...] = ()
    mirrors_first: bool = False

    def frame(self, frame: np.ndarray, position: int = 0) -> np.ndarray:
        """Transform the frame at a position of the window, uint8 [H, W, 3]."""
        if self.mirrored and self.mirrors_first:
            return self._of_mirrored().frame(self._mirror(frame), position)
        frame = self._recolour(frame, position, "before_resizing")
        return self._recolour(self._resized(frame, resize_frame), position, "after_resizing")

    def mask(self, mask: np.ndarray) -> np.ndarray:
        """Transform bool [H, W]."""
        if self.mirrored and self.mirrors_first:
            return self._of_mirrored().mask(self._mirror(mask))
        return self._resized(mask, resize_mask)

    def box(self, mask: np.ndarray | None) -> np.ndarray:
        """Transform the box of a stored mask, bool [H, W], as ReferFormer and SgMg do.

        The box goes from the index of the first pixel to that of the last, and is clipped to the
        crop. One without an area becomes zeros; a mirror that comes last still moves it to x = 1.

        Returns:
            float32 [4]: centre x, centre y, width and height, as parts of the input's sides.
        """
        corners = np.zeros((2, 2))  # first and last (x, y)
        if mask is not None and mask.any():
            corners = np.stack([np.flatnonzero(mask.any(axis))[[0, -1]] for axis in (0, 1)], 1)
            crop = self.crop or Crop(self.size, 0, 0, *self.size)
            corners = corners * crop.before[::-1] / mask.shape[::-1] - (crop.left, crop.top)
            corners = (corners / (crop.width, crop.height)).clip(0, 1)
        has_area = bool((corners[1] > corners[0]).all())
        box = np.r_[corners.mean(0), corners[1] - corners[0]] * has_area
        if self.mirrored and (has_area or not self.mirrors_first):
            box[0] = 1 - box[0]
        return box.astype(np.float32)

    def flow(self, field: np.ndarray, stride: int) -> np.ndarray:
        """Transform a flow field that covers the whole frame.

        Args:
            field: float32 [2, h, w] in pixels of its own grid.
            stride: pixels of the network's input per cell.

        Returns:
            The flow between the transformed frames at the centres of their cells, float32
            [2, ceil(H / stride), ceil(W / stride)] in cells. The field's border is repeated.
        """
        height, width = self.size
        if self.crop is None and height % stride == 0 == width % stride:
            # OpenCV's resizing gives the same, and is faster.
            flow = resize_flow(field, (height // stride, width // stride))
            return flow[..., ::-1] * MIRROR if self.mirrored else flow
        crop = self.crop or Crop(self.size, 0, 0, *self.size)
        # Centres of the cells: in px of the input, of the resized frame, of the field's grid.
        x = (np.arange(-(-width // stride)) + 0.5) * stride
        y = (np.arange(-(-height // stride)) + 0.5) * stride
        x = crop.left + (width - x if self.mirrored else x) * crop.width / width
        y = crop.top + y * crop.height / height
        _, field_height, field_width = field.shape
        per_x, per_y = field_width / crop.before[1], field_height / crop.before[0]
        flow = sample_grid(field, y * per_y - 0.5, x * per_x - 0.5)
        flow[0] *= width / crop.width / per_x / stride * (-1 if self.mirrored else 1)
        flow[1] *= height / crop.height / per_y / stride
        return flow

    def _resized(self, image: np.ndarray, resize: Callable[..., np.ndarray]) -> np.ndarray:
        """Crop, resize and mirror [H, W, ...]."""
        if crop := self.crop:
            image = resize(image, crop.before, self.resize_filter)[crop.top :, crop.left :]
            image = np.ascontiguousarray(image[: crop.height, : crop.width])
        return self._mirror(resize(image, self.size, self.resize_filter))

    def _of_mirrored(self) -> "Transform":
        """Return what is left to do to a frame that is mirrored already."""
        crop = self.crop
        if crop is not None:
            crop = replace(crop, left=crop.before[1] - crop.left - crop.width)
        return replace(self, crop=crop, mirrored=False)

    def _mirror(self, image: np.ndarray) -> np.ndarray:
        return np.ascontiguousarray(image[:, ::-1]) if self.mirrored else image

    def _recolour(self, frame: np.ndarray, position: int, when: str) -> np.ndarray:
        if self.colour is None or self.colour.when != when:
            return frame
        own = position if self.colour.drawn_for == "frame" else 0
        return distort(frame, self.colour, np.random.default_rng((*self.seed, own)))


def sample_grid(field: np.ndarray, rows: np.ndarray, columns: np.ndarray) -> np.ndarray:
    """Sample [C, h, w] at every (row, column), bilinear, the border repeated -> float32 [C, R, S].

    OpenCV's remap rounds coordinates to 1/32 of a pixel; this does not.
    """
    down, across = (  # [R, h] and [S, w]: the weight of each cell
        np.maximum(0, 1 - np.abs(x.clip(0, length - 1)[:, None] - np.arange(length)))
        for x, length in zip((rows, columns), field.shape[1:], strict=True)
    )
    return (down @ field @ across.T).astype(np.float32)


def distort(frame: np.ndarray, params: ColourParams, rng: np.random.Generator) -> np.ndarray:
    """Distort a frame's colours (SSD, arXiv 1512.02325, in ReferFormer's and SgMg's forms).

    Brightness, contrast, saturation and hue each change with `probability`, then the order of the
    channels. Contrast comes first or last, at random. Values outside 0 to 255 wrap round unless
    `clip` says otherwise, as in the published code.

    Args:
        frame: uint8 [H, W, 3] RGB.
    """
    image = frame.astype(np.float32)
    if rng.random() < params.probability:
        image += np.float32(rng.uniform(-params.brightness, params.brightness))
    if params.clip == "after_brightness":
        image = image.clip(0, 255)
    changes = [_contrast, _saturation_and_hue]
    for change in changes if rng.random() < 0.5 else reversed(changes):
        image = change(image, params, rng)
    if rng.random() < params.permutation:
        image = image[:, :, rng.permutation(3)]
    if params.clip == "always":
        image = image.clip(0, 255)
    # astype(uint8) of a float outside 0 to 255 differs between processors.
    return (image.astype(np.int32) & 255).astype(np.uint8)


def _contrast(image: np.ndarray, params: ColourParams, rng: np.random.Generator) -> np.ndarray:
    if rng.random() < params.probability:
        image = image * np.float32(rng.uniform(1 - params.contrast, 1 + params.contrast))
    return image


def _saturation_and_hue(
    image: np.ndarray, params: ColourParams, rng: np.random.Generator
) -> np.ndarray:
    factor, turn = 1.0, 0.0
    if rng.random() < params.probability:
        factor = rng.uniform(1 - params.saturation, 1 + params.saturation)
    if rng.random() < params.probability:
        turn = rng.uniform(-params.hue, params.hue)
    # The way through HSV alone changes a pixel below 0, which shows where values wrap round.
    if (factor, turn) == (1.0, 0.0) and (params.clip != "never" or image.min() >= 0):
        return image
    hsv = np.asarray(cv2.cvtColor(image, cv2.COLOR_RGB2HSV))  # degrees, 0 to 1, 0 to 255
    hsv[..., 0] = (hsv[..., 0] + turn) % 360
    hsv[..., 1] = hsv[..., 1] * factor
    return np.asarray(cv2.cvtColor(hsv, cv2.COLOR_HSV2RGB))
