"""Mark the outputs of `losh predict`, and recognise them: only these are replaced unasked."""

import io
import os
import re
import struct
import zlib
from pathlib import Path

import av
import cv2
import numpy as np
from PIL import Image

from losh.core.media.containers import open_container
from losh.core.runtime.files import content_digest

MARK = "losh predict"
VIDEO_MARK = {"comment": MARK}
_TEXT = b"tEXtSoftware\0losh predict --masks"
PNG_MARK = struct.pack(">I", len(_TEXT) - 4) + _TEXT + struct.pack(">I", zlib.crc32(_TEXT))
"""A text chunk. It tells predicted masks from annotations of the same form."""
PNG_HEADER = 33
"""Bytes of a PNG's signature and first chunk."""
JPEG_MARK = b"\xff\xfe" + struct.pack(">H", len(MARK) + 2) + MARK.encode()
"""A comment segment."""
JSON_HEAD = re.compile(rb'\{\s*"clip": ".*",\s*"frames_per_second": \S+,\s*"(expressions|said)":')
GATHERED = f"{MARK}, several videos"
"""The description of a COCO file to which videos are added."""
VIDEO_LIST = ".losh-videos.json"
"""In a YOLO folder to which videos are added."""
TRACKS_HEADER = "video,frame,image,time,track,class,area,x,y,left,top,width,height,score"
"""Of the table of --tracks, in seconds and px; x and y are the centroid."""
_TIFF_MARK = re.compile(rb"II[*+]\0.{,1000}losh predict\0", re.DOTALL)
"""The first page's tag Software."""
CONTAINERS = {".mp4": "mp4", ".mov": "mov", ".webm": "webm"}


def marked_png(image: np.ndarray, chunks: bytes = b"") -> bytes:
    """Encode [H, W], BGR or BGRA of 8 or 16 bits as a PNG that `is_own` knows, with more chunks."""
    png = cv2.imencode(".png", image)[1].tobytes()
    return png[:PNG_HEADER] + PNG_MARK + chunks + png[PNG_HEADER:]


def marked_jpeg(image: np.ndarray) -> bytes:
    """Encode uint8 [H, W, 3] RGB as a JPEG that `is_own` recognises."""
    file = io.BytesIO()
    Image.fromarray(image).save(file, "JPEG", quality=95, comment=MARK)
    return file.getvalue()


def seal_of(path: Path) -> Path:
    """Return the hidden file with the digest of an output that people edit: a folder, or a file.

    A mark would survive their edits; a digest does not.
    """
    return path / ".losh-predict" if path.is_dir() else path.with_name(f".{path.name}.sha256")


def is_gathered(path: Path) -> bool:
    """Return whether a COCO file or a YOLO folder is one to which videos are added."""
    if not os.path.isfile(path):
        return os.path.isfile(path / VIDEO_LIST)
    with path.open("rb") as file:
        head = re.sub(rb"\s*([{:])\s*", rb"\1", file.read(200))
    return head.startswith(f'{{"info":{{"description":"{GATHERED}"'.encode())


def is_own(path: Path) -> bool:
    """Return whether `losh predict` wrote a file, or every file in a folder."""
    if path.exists() and seal_of(path).is_file():
        return seal_of(path).read_bytes() == content_digest(path).encode()
    if path.is_dir():
        return all(is_own(file) for file in path.rglob("*") if not file.is_dir())
    if not path.is_file():  # reading a pipe would wait for ever
        return False
    if container := CONTAINERS.get(path.suffix.lower()):
        try:
            with open_container(path.absolute(), format=container) as video:
                return MARK in (video.metadata.get("comment"), video.metadata.get("COMMENT"))
        except av.error.FFmpegError:
            return False
    with path.open("rb") as file:
        head = file.read(8192)
    is_picture = head.startswith(PNG_MARK, PNG_HEADER) or JPEG_MARK in head[:64]
    is_table = head.startswith(f"{TRACKS_HEADER}\n".encode())
    return is_picture or is_table or bool(JSON_HEAD.match(head) or _TIFF_MARK.match(head))
