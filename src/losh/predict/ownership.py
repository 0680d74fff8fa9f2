"""Mark the outputs of `losh predict`, and recognise them: only these are replaced unasked."""

import re
import struct
import zlib
from pathlib import Path

import av
import cv2
import numpy as np

VIDEO_MARK = {"comment": "losh predict"}
_TEXT = b"tEXtSoftware\0losh predict --masks"
PNG_MARK = struct.pack(">I", len(_TEXT) - 4) + _TEXT + struct.pack(">I", zlib.crc32(_TEXT))
"""A text chunk. It tells predicted masks from annotations of the same form."""
PNG_HEADER = 33
"""Bytes of a PNG's signature and first chunk."""
JSON_HEAD = re.compile(rb'\{\s*"clip": ".*",\s*"frames_per_second": \S+,\s*"(expressions|said)":')


def marked_png(image: np.ndarray) -> bytes:
    """Encode uint8 [H, W], or [H, W, 3] BGR, as a PNG that `is_own` recognises."""
    png = cv2.imencode(".png", image)[1].tobytes()
    return png[:PNG_HEADER] + PNG_MARK + png[PNG_HEADER:]


def is_own(path: Path) -> bool:
    """Return whether `losh predict` wrote a file, or every file in a folder."""
    if path.is_dir():
        return all(is_own(file) for file in path.rglob("*") if not file.is_dir())
    if not path.is_file():  # reading a pipe would wait for ever
        return False
    if path.suffix.lower() == ".mp4":
        try:
            with av.open(str(path.absolute()), format="mp4", metadata_errors="ignore") as video:
                return VIDEO_MARK.items() <= video.metadata.items()
        except av.error.FFmpegError:
            return False
    with path.open("rb") as file:
        head = file.read(8192)
    return head.startswith(PNG_MARK, PNG_HEADER) or JSON_HEAD.match(head) is not None
