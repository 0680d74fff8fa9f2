"""Open and decode pictures. Flow and training do so without importing a video decoder."""

import io
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import cv2
import numpy as np
from PIL import Image

from losh.core.runtime.limits import MAX_PIXELS, check_pixels
from losh.errors import UserError, is_out_of_memory

FETCH_AGAIN = "Fetch the published file again"
QUARTER_TURNS = (5, 6, 7, 8)
"""The EXIF orientations that swap a picture's height and width."""
VOID = 255
"""DAVIS's index of pixels that are not scored; never an object."""

# Pillow warns of an attack from half of our limit on, which cameras reach.
warnings.filterwarnings("ignore", category=Image.DecompressionBombWarning)


@contextmanager
def quiet_opencv() -> Iterator[None]:
    """Keep OpenCV from logging its own lines about a damaged file before our one."""
    log: Any = getattr(cv2.utils, "logging", cv2)  # before OpenCV 4.13, cv2 itself
    level = log.setLogLevel(0)
    try:
        yield
    finally:
        log.setLogLevel(level)


def open_image(
    source: Path | bytes, name: object = None, formats: list[str] | None = None
) -> Image.Image:
    """Open a picture as `Image.open` does, which reads only its header.

    Args:
        name: for the error; the path by default.

    Raises:
        UserError: it has more than MAX_PIXELS.
        OSError, SyntaxError, ValueError: Pillow cannot read it.
    """
    name = name or source
    try:
        image = Image.open(
            io.BytesIO(source) if isinstance(source, bytes) else source, "r", formats
        )
    except Image.DecompressionBombError:
        what = f"{name} is above the limit of {MAX_PIXELS // 10**6} megapixels"
        raise UserError(what, "Shrink it first") from None
    try:
        check_pixels(name, image.height, image.width)  # a program may lift Pillow's limit
    except UserError:
        image.close()
        raise
    return image


def decode_image(data: bytes, name: str, advice: str = FETCH_AGAIN) -> np.ndarray:
    """Decode an image file's bytes: uint8 or uint16 [H, W, 3] RGB, rotated as its EXIF says.

    `name` and `advice` are for errors.

    Raises:
        UserError: it does not decode, or its header says that it has more than MAX_PIXELS.
    """
    with suppress(OSError, SyntaxError, ValueError):  # OpenCV reads some that Pillow does not
        open_image(data, name).close()
    flags = cv2.IMREAD_COLOR | cv2.IMREAD_ANYDEPTH
    try:
        with quiet_opencv():
            image = cv2.imdecode(np.frombuffer(data, np.uint8), flags) if data else None
    except cv2.error as error:
        if is_out_of_memory(error):
            raise
        image = None  # such as a side above OpenCV's own limit
    if image is None:
        raise UserError(f"{name} does not decode as an image", advice)
    return cv2.cvtColor(image, cv2.COLOR_BGR2RGB)
