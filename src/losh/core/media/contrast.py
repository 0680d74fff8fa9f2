"""Turn a camera's or a microscope's values into 8-bit RGB: limits, stretching and channels.

All rules and numbers here are ours.
"""

import colorsys
import math
from collections.abc import Iterable

import cv2
import numpy as np

_SAMPLE = 250_000
"""Pixels of a frame from which its limits are taken."""
_CLEAR = 8
"""Standard deviations of the noise from which a value is more than the background."""
_APART = 10
"""A few values so many times further out than the rest are dust, or mark missing data."""
_HUES = {"magenta": 300, "green": 120, "blue": 225, "yellow": 60, "red": 0, "cyan": 180}
"""Of the channels, in degrees, unless there are three. The first two add up to white."""


def limits_of(frames: Iterable[np.ndarray], is_rgb: bool) -> np.ndarray:
    """Return the values that become black and white in all of a clip's frames.

    Args:
        frames: some of them, [H, W, C] of one type.
        is_rgb: the channels keep their balance, unless that would leave one dark.

    Returns:
        float [2, C].
    """
    samples = []
    for frame in frames:
        samples.append([_sample(frame[..., c]) for c in range(frame.shape[2])])
    limits = np.array([_limits(channel) for channel in zip(*samples, strict=True)]).T
    spans = limits[1] - limits[0]
    whole = 1.0 if frame.dtype.kind == "f" else np.iinfo(frame.dtype).max + 1.0
    if not spans.any():
        return np.array([[0.0], [whole]]).repeat(len(spans), 1)
    low, high = limits[0].min(), limits[1].max()
    if is_rgb and _APART * spans[spans > 0].min() > high - low:
        is_photo = frame.dtype == np.uint16 and high - low > whole / 4  # already developed
        limits[0], limits[1] = (0, whole) if is_photo else (low, high)
    return limits


def _sample(channel: np.ndarray) -> tuple[np.ndarray, float]:
    """Return values of a channel without its hot pixels, with both extremes; and its noise."""
    values = channel.astype(np.result_type(channel, np.float32))
    step = math.ceil(math.sqrt(values.size / _SAMPLE))
    some = values[::step, ::step]
    middle = np.median(some[known]) if (known := np.isfinite(some)).any() else 0
    # OpenCV filters float32, which would lose small steps beside a large offset.
    values = np.where(np.isfinite(values), values - middle, 0).clip(-1e37, 1e37).astype(np.float32)
    smooth = cv2.medianBlur(np.ascontiguousarray(values), 3)
    steps = np.abs(np.diff(values[::step], axis=1))
    noise = 1.05 * float(np.median(steps)) if steps.size else 0.0  # a Gaussian's deviation
    sample = np.append(smooth[::step, ::step], (smooth.min(), smooth.max()))
    return sample.astype(np.float64) + middle, noise


def _limits(samples: tuple[tuple[np.ndarray, float], ...]) -> tuple[float, float]:
    values = np.concatenate([values for values, _ in samples])
    noise = float(np.median([noise for _, noise in samples]))
    low, high = -_top(-values, noise), _top(values, noise)
    # An empty picture stays dark: noise alone does not fill the range.
    return low, max(high, low + 2 * _CLEAR * noise)


def _top(values: np.ndarray, noise: float) -> float:
    """Return the 99.9th percentile; a higher value for rare objects, a lower one for outliers."""
    middle, rest = np.median(values), values[values < values.max()]
    if 2 * len(rest) > len(values) and 0 < _APART * np.ptp(rest) < values.max() - rest.max():
        values = rest  # saturated, or a border that was filled
    common, rare, highest = np.percentile(values, (99, 99.9, 100)) - middle
    if rare <= _CLEAR * noise:
        return middle + highest
    return middle + (common if _CLEAR * noise < common < rare / _APART else rare)


def stretched(frame: np.ndarray, limits: np.ndarray) -> np.ndarray:
    """Return [H, W, C] as uint8 between `limits_of`; what is not a number is black."""
    return _scaled(frame, limits).clip(0, 255).astype(np.uint8)


def intensity(frame: np.ndarray, limits: np.ndarray) -> np.ndarray:
    """Return the grey levels of `stretched`, neither clipped nor rounded: float32 [H, W]."""
    values = _scaled(frame, limits).clip(-1e30, 1e30).astype(np.float32)
    return cv2.cvtColor(values, cv2.COLOR_RGB2GRAY) if frame.shape[2] == 3 else values.mean(2)


def _scaled(frame: np.ndarray, limits: np.ndarray) -> np.ndarray:
    low, high = limits.astype(np.result_type(frame, np.float32))
    scale = np.divide(256, high - low, out=np.zeros_like(low), where=high > low)
    with np.errstate(over="ignore", invalid="ignore"):
        return np.nan_to_num((frame - low) * scale, copy=False, posinf=255, neginf=0)


def channel_colours(count: int) -> list[str]:
    """Name the colours that `as_rgb` gives to two or more channels."""
    return ["red", "green", "blue"] if count == 3 else ([*_HUES] * count)[:count]


def as_rgb(frame: np.ndarray) -> np.ndarray:
    """Return uint8 [H, W, C] as [H, W, 3]: grey, RGB, or each channel in a colour of its own."""
    if frame.shape[2] in (1, 3):
        return np.ascontiguousarray(frame.repeat(3 // frame.shape[2], 2))
    picture = np.zeros((*frame.shape[:2], 3), np.uint8)
    for c, name in enumerate(channel_colours(frame.shape[2])):
        colour = np.array(colorsys.hsv_to_rgb(_HUES[name] / 360, 1, 1), np.float32)
        picture = np.maximum(picture, (frame[..., c, None] * colour).astype(np.uint8))
    return picture
