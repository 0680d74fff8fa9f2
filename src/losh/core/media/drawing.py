"""Draw masks, captions and flow fields."""

import cv2
import numpy as np

COLOUR = (255, 64, 64)
"""Red in RGB: visible on most footage."""
OPACITY = 0.45


def overlay(
    frame: np.ndarray,
    mask: np.ndarray,
    colour: tuple[int, int, int] = COLOUR,
    opacity: float = OPACITY,
) -> np.ndarray:
    """Tint a mask and draw its outline: uint8 [H, W, 3], bool [H, W] -> uint8 [H, W, 3]."""
    tinted = frame.copy()
    paint(tinted, mask, colour, opacity)
    return tinted


def paint(
    frame: np.ndarray,
    mask: np.ndarray,
    colour: tuple[int, int, int],
    opacity: float = OPACITY,
    corner: tuple[int, int] = (0, 0),
) -> None:
    """Do what `overlay` does in the frame itself, which must be contiguous.

    Args:
        corner: x and y in the frame of the mask's first pixel, where it covers only a part.
    """
    pixels = np.ascontiguousarray(mask, bool).view(np.uint8)
    left, top, width, height = cv2.boundingRect(pixels)
    if width:
        box = np.s_[top : top + height, left : left + width]
        under = frame[corner[1] :, corner[0] :][box]
        levels = (1 - opacity) * np.arange(256)[:, None, None] + opacity * np.array(colour)
        cv2.copyTo(cv2.LUT(under, levels.astype(np.uint8)), pixels[box], under)
        _draw_outline(frame, pixels, colour, corner)


def shade(colour: tuple[int, int, int], number: int) -> tuple[int, int, int]:
    """Return a colour itself for 0, and for 1, 2, ... lighter and darker ones that never repeat."""
    step = 1.4 * ((number * 0.382 + 0.5) % 1 - 0.5)  # the golden section spreads them evenly
    red, green, blue = (round(c + step * (255 - c if step > 0 else c)) for c in colour)
    return red, green, blue


def outline(frame: np.ndarray, mask: np.ndarray, colour: tuple[int, int, int]) -> np.ndarray:
    """Draw the mask's outline: uint8 [H, W, 3] and bool [H, W] -> uint8 [H, W, 3]."""
    drawn = frame.copy()
    _draw_outline(drawn, mask.astype(np.uint8), colour)
    return drawn


def _draw_outline(
    frame: np.ndarray,
    pixels: np.ndarray,
    colour: tuple[int, int, int],
    corner: tuple[int, int] = (0, 0),
) -> None:
    lines, _ = cv2.findContours(pixels, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_NONE, offset=corner)
    # A small object in a large frame would be all outline.
    width = min(min(frame.shape[:2]) // 200, max(cv2.boundingRect(pixels)[2:]) // 10)
    cv2.drawContours(frame, lines, -1, colour, max(1, width))


def caption(frame: np.ndarray, text: str) -> np.ndarray:
    """Write a line of text on a dark strip at the top, small enough to fit the width."""
    height, width = frame.shape[:2]
    scale = min(height / 480, 1.0) * 0.7 + 0.1
    (text_width, text_height), _ = cv2.getTextSize(text, cv2.FONT_HERSHEY_SIMPLEX, scale, 1)
    scale *= min(1.0, (width - 8) / max(text_width, 1))
    strip = frame.copy()
    bar = text_height + 8
    strip[:bar] = strip[:bar] // 3
    font, start = cv2.FONT_HERSHEY_SIMPLEX, (4, text_height + 3)
    cv2.putText(strip, text, start, font, scale, (255, 255, 255), 1, cv2.LINE_AA)
    return strip


def flow_to_rgb(flow: np.ndarray) -> np.ndarray:
    """Draw a flow field: direction as hue, length as saturation, full from its 99th percentile.

    Right is red, down yellow-green, left cyan, up violet; no motion is white.

    Args:
        flow: float [2, h, w], u right and v down.

    Returns:
        uint8 [h, w, 3] RGB; black where the field is not finite.
    """
    finite = np.isfinite(flow).all(axis=0)
    u, v = np.where(finite, flow, 0).astype(np.float32)
    length = np.hypot(u, v)
    scale = float(np.percentile(length, 99))
    hue = np.degrees(np.arctan2(v, u)) % 360
    saturation = np.clip(length / max(scale, 1e-6), 0, 1)
    picture = cv2.cvtColor(
        np.stack([hue, saturation, np.ones_like(hue)], axis=-1).astype(np.float32),
        cv2.COLOR_HSV2RGB,
    )
    picture[~finite] = 0
    return np.rint(picture * 255).astype(np.uint8)
