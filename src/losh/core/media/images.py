"""Decode stored frames. Flow and training read them without importing a video decoder."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import cv2
import numpy as np

from losh.errors import UserError

FETCH_AGAIN = "Fetch the published file again"
VOID = 255
"""DAVIS's index of pixels that are not scored; never an object."""


@contextmanager
def quiet_opencv() -> Iterator[None]:
    """Keep OpenCV from logging its own lines about a damaged file before our one."""
    log: Any = getattr(cv2.utils, "logging", cv2)  # before OpenCV 4.13, cv2 itself
    level = log.setLogLevel(0)
    try:
        yield
    finally:
        log.setLogLevel(level)


def decode_image(data: bytes, name: str, advice: str = FETCH_AGAIN) -> np.ndarray:
    """Decode an image file's bytes: uint8 or uint16 [H, W, 3] RGB, rotated as its EXIF says.

    `name` and `advice` are for errors.
    """
    flags = cv2.IMREAD_COLOR | cv2.IMREAD_ANYDEPTH
    with quiet_opencv():
        image = cv2.imdecode(np.frombuffer(data, np.uint8), flags) if data else None
    if image is None:
        raise UserError(f"{name} does not decode as an image", advice)
    return cv2.cvtColor(image, cv2.COLOR_BGR2RGB)
