"""Draw a predicted and a true mask so that both are visible on a frame of any size and colour."""

import cv2
import numpy as np

from losh.core.media.drawing import COLOUR, OPACITY, overlay
from losh.core.media.resizing import resize_mask

TRUTH = (128, 255, 128)
"""Light green in RGB: the true mask. The prediction is red."""
TINT = 0.6
"""Opacity of a mask on a grey frame."""
MAGENTA, WHITE, DIMMED = (255, 0, 255), (255, 255, 255), 0.5
"""Of `spotlight`: the lines of the prediction and of the truth, and the brightness of the rest."""
_HEIGHT = 360
"""Pixels; smaller frames are enlarged to about this height."""
_WIDEST = 7
"""How far the lines reach into a mask, in pixels at that height."""


def encode_jpeg(picture: np.ndarray, quality: int) -> bytes:
    """Encode uint8 [H, W, 3] RGB without chroma subsampling, which would fade the outlines."""
    full_colour = cv2.IMWRITE_JPEG_SAMPLING_FACTOR, cv2.IMWRITE_JPEG_SAMPLING_FACTOR_444
    options = [cv2.IMWRITE_JPEG_QUALITY, quality, *full_colour]
    return cv2.imencode(".jpg", picture[:, :, ::-1], options)[1].tobytes()


def enlarged(frame: np.ndarray) -> np.ndarray:
    """Enlarge a small frame by a whole factor, so that outlines and captions do not cover it."""
    scale = max(1, round(_HEIGHT / len(frame)))
    return cv2.resize(frame, None, fx=scale, fy=scale, interpolation=cv2.INTER_CUBIC)


def grey(frame: np.ndarray) -> np.ndarray:
    """Remove a frame's colours, so that a tint shows on any object: uint8 [H, W, 3]."""
    return cv2.cvtColor(cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY), cv2.COLOR_GRAY2RGB)


def draw_masks(
    frame: np.ndarray,
    predicted: np.ndarray | None,
    truth: np.ndarray | None,
    opacity: float = OPACITY,
    colour: tuple[int, int, int] = COLOUR,
) -> np.ndarray:
    """Tint and outline the predicted mask, and outline the true mask in green.

    Args:
        frame: uint8 [H, W, 3] RGB, at the size at which it is shown.
        predicted: bool, of any size; None draws nothing. The same holds for `truth`.
    """
    picture, size = frame.copy(), (frame.shape[0], frame.shape[1])
    if predicted is not None:
        picture = overlay(frame, mask := resize_mask(predicted, size), colour, opacity)
        # This line lies inside the mask, and reaches further than a true outline on top of it.
        _outline(picture, mask, colour, outside=0, inside=6)
    if truth is not None:
        _outline(picture, resize_mask(truth, size), TRUTH, outside=2, inside=2)
    return picture


def spotlight(frame: np.ndarray, predicted: np.ndarray | None, truth: np.ndarray) -> np.ndarray:
    """Dim all but the predicted mask, which so keeps the colours that a sentence may name.

    It is outlined in magenta, and the truth in white. Without a prediction, the truth stays bright.
    The arguments are those of `draw_masks`.
    """
    size = frame.shape[0], frame.shape[1]
    mask = resize_mask(truth if predicted is None else predicted, size)
    picture = np.where(mask[..., None], frame, frame * DIMMED).astype(np.uint8)
    if predicted is not None:  # wider than the truth's line, which may lie on it
        _outline(picture, mask, MAGENTA, outside=5, inside=-1)
    _outline(picture, resize_mask(truth, size), WHITE, outside=2, inside=-1)
    return picture


def _outline(
    picture: np.ndarray, mask: np.ndarray, colour: tuple[int, int, int], outside: int, inside: int
) -> None:
    """Draw a line with black edges in place, so many px outside and inside a mask's boundary.

    Nothing is drawn inside a small or thin mask, of which the line would hide most, nor for a
    negative `inside`.
    """
    pixels = mask.astype(np.uint8)
    # Large frames are shown smaller, but a small object must not become all outline.
    unit = max(1, min(min(mask.shape) // _HEIGHT, max(cv2.boundingRect(pixels)[2:]) // 60))

    def disc(radius: int) -> np.ndarray:
        return cv2.getStructuringElement(cv2.MORPH_ELLIPSE, (2 * radius * unit + 1,) * 2)

    def core(radius: int) -> np.ndarray:
        return cv2.erode(pixels, disc(radius), borderValue=(0,))

    is_thin = np.count_nonzero(core(_WIDEST)) < 0.6 * np.count_nonzero(pixels)
    for edge, paint in ((1, (0, 0, 0)), (0, colour)):
        grown = cv2.dilate(pixels, disc(outside + edge))
        picture[grown > (pixels if is_thin or inside < 0 else core(inside + edge))] = paint
