"""Mark the pictures and videos of `losh predict`, so that none is taken for footage or annotations.

A mark may survive an edit. Only an output's manifest tells whether there was one.
"""

import io
import re
import struct
import zlib
from pathlib import Path

import av
import cv2
import numpy as np
from PIL import Image

from losh.core.media.containers import open_container

MARK = "losh predict"
CONTAINERS = {".mp4": "mp4", ".mov": "mov", ".webm": "webm"}
PNG_HEADER = 33
"""Bytes of a PNG's signature and first chunk."""
_IN_PICTURE = re.compile(
    rb"\x89PNG.{33}tEXtSoftware\0losh predict"  # the second chunk
    rb"|\xff\xd8.{,48}\xff\xfe..losh predict"  # a JPEG's comment
    rb"|II[*+]\0.{,1000}losh predict[\0 ]",  # the tag Software of a TIFF's first page
    re.DOTALL,
)


def png_chunk(body: bytes) -> bytes:
    """Add its length and checksum to a chunk's type and data."""
    return struct.pack(">I", len(body) - 4) + body + struct.pack(">I", zlib.crc32(body))


def marked_png(image: np.ndarray, chunks: bytes = b"") -> bytes:
    """Encode [H, W], BGR or BGRA of 8 or 16 bits as a PNG, with more chunks."""
    png, mark = cv2.imencode(".png", image)[1].tobytes(), f"tEXtSoftware\0{MARK}".encode()
    return png[:PNG_HEADER] + png_chunk(mark) + chunks + png[PNG_HEADER:]


def marked_jpeg(image: np.ndarray) -> bytes:
    """Encode uint8 [H, W, 3] RGB as a JPEG."""
    file = io.BytesIO()
    Image.fromarray(image).save(file, "JPEG", quality=95, comment=MARK)
    return file.getvalue()


def is_marked(path: Path) -> bool:
    """Return whether `losh predict` wrote a picture or a video; it may be edited."""
    if not path.is_file():  # reading a pipe would wait for ever
        return False
    if container := CONTAINERS.get(path.suffix.lower()):
        try:
            with open_container(path.absolute(), format=container) as video:
                tags = video.metadata
                return (tags.get("comment") or tags.get("COMMENT", "")).startswith(MARK)
        except av.error.FFmpegError:
            return False
    with path.open("rb") as file:
        return bool(_IN_PICTURE.match(file.read(8192)))
