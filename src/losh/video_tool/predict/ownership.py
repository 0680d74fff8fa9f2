"""Mark the outputs of `losh predict`, and recognise them: only unedited ones are replaced unasked.

A mark survives an edit, so each output also has a seal: the SHA-256 of its other bytes. It stands
in the file itself, where it follows a move and adds no file to a folder of masks. Tables and YOLO
folders have no room for it, and get a hidden file.
"""

import hashlib
import io
import mmap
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
from losh.core.runtime.limits import MAX_TEXT_BYTES
from losh.core.runtime.seals import files_in, matches_seal, seal_of
from losh.core.runtime.user_files import parse_json, read_limited
from losh.errors import UserError

MARK = "losh predict"
UNSEALED = f"{MARK} sha256:{'0' * 64}"
"""What a writer puts into its file; `seal` fills in the digits."""
_SEAL = re.compile(rb"losh predict sha256:([0-9a-f]{64})")
_PNG_TEXT = b"tEXtSoftware\0"
PNG_HEADER = 33
"""Bytes of a PNG's signature and first chunk."""
_PICTURE_MARK = re.compile(
    rb"\x89PNG.{33}tEXtSoftware\0losh predict|\xff\xd8.{,48}\xff\xfe..losh predict", re.DOTALL
)
"""A PNG's second chunk, or a JPEG's comment. It tells predicted masks from annotations."""
JSON_HEAD = re.compile(rb'\{\s*"clip": ".*",\s*"frames_per_second": \S+,\s*"(expressions|said)":')
MERGED = f"{MARK}, several videos"
"""The description of a COCO file to which videos are added."""
VIDEO_LIST = ".losh-videos.json"
"""In a YOLO folder to which videos are added."""
TRACKS_HEADER = "video,frame,image,time,track,class,area,x,y,left,top,width,height,score"
"""Of the table of --tracks, in seconds and px; x and y are the centroid."""
_TIFF_MARK = re.compile(rb"II[*+]\0.{,1000}losh predict[\0 ]", re.DOTALL)
"""The first page's tag Software."""
CONTAINERS = {".mp4": "mp4", ".mov": "mov", ".webm": "webm"}
_Bytes = bytearray | mmap.mmap


def marked_png(image: np.ndarray, chunks: bytes = b"") -> bytes:
    """Encode [H, W], BGR or BGRA of 8 or 16 bits as a sealed PNG, with more chunks."""
    png, text = cv2.imencode(".png", image)[1].tobytes(), _PNG_TEXT + UNSEALED.encode()
    head = png[:PNG_HEADER] + struct.pack(">I", len(text) - 4) + text
    data = bytearray(head + bytes(4) + chunks + png[PNG_HEADER:])
    _fill_seal(data)
    struct.pack_into(">I", data, len(head), zlib.crc32(data[PNG_HEADER + 4 : len(head)]))
    return bytes(data)


def marked_jpeg(image: np.ndarray) -> bytes:
    """Encode uint8 [H, W, 3] RGB as a sealed JPEG."""
    file = io.BytesIO()
    Image.fromarray(image).save(file, "JPEG", quality=95, comment=UNSEALED)
    _fill_seal(data := bytearray(file.getvalue()))
    return bytes(data)


def seal(path: Path) -> None:
    """Fill in the seal of a complete file that holds `UNSEALED`."""
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as data:
        _fill_seal(data)


def _fill_seal(data: _Bytes) -> None:
    found = _SEAL.search(data)
    assert found is not None
    data[slice(*found.span(1))] = _digest_around(data, found)


def _digest_around(data: _Bytes, found: re.Match[bytes]) -> bytes:
    """Digest a file but for its seal's digits, and for a PNG's checksum of them."""
    end = found.end() + 4 * (data[:4] == b"\x89PNG")
    with memoryview(data) as view:
        digest = hashlib.sha256(view[: found.start(1)])
        digest.update(view[end:])
    return digest.hexdigest().encode()


def receipt_of(path: Path, entry: str = "") -> Path:
    """Return the hidden file in which a batch records an output, or a video's entry in it."""
    return path.with_name(f".{path.name}{entry and f'.{entry}'}.done")


def read_receipt(path: Path) -> dict[str, str]:
    """Return what a receipt says; nothing if there is none that can be read."""
    try:
        return dict(parse_json(read_limited(path, MAX_TEXT_BYTES), path))
    except (OSError, ValueError, TypeError, UserError):
        return {}


def is_merged(path: Path) -> bool:
    """Return whether a COCO file or a YOLO folder is one to which videos are added."""
    if not os.path.isfile(path):
        return os.path.isfile(path / VIDEO_LIST)
    with path.open("rb") as file:
        head = re.sub(rb"\s*([{:])\s*", rb"\1", file.read(200))
    return head.startswith(f'{{"info":{{"description":"{MERGED}"'.encode())


def is_marked(path: Path) -> bool:
    """Return whether `losh predict` wrote a file, or every file in a folder; it may be edited."""
    if path.is_dir():
        return all(map(is_marked, files_in(path)))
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
        head = file.read(8192)
    is_table = head.startswith(f"{TRACKS_HEADER}\n".encode())
    return is_table or any(mark.match(head) for mark in (_PICTURE_MARK, JSON_HEAD, _TIFF_MARK))


def is_own(path: Path) -> bool:
    """Return whether a file, or every file in a folder, is as `losh predict` wrote it."""
    return not why_kept(path)


def why_kept(path: Path) -> str:
    """Return why an existing output may hold somebody's work, to follow its name; else nothing."""
    if path.exists() and seal_of(path).is_file():
        is_same = matches_seal(path)
    elif path.is_dir():
        whys = ((file, why_kept(file)) for file in files_in(path))
        return next((f"holds {file.name}, which {why}" for file, why in whys if why), "")
    elif not is_marked(path):
        return "is not marked as an output of `losh predict`"
    else:
        with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
            found = _SEAL.search(data)
            is_same = found is not None and found[1] == _digest_around(data, found)
        # Releases up to 0.17.0 wrote no seal, but a batch's receipt has the digest.
        if not found and (recorded := read_receipt(receipt_of(path)).get("output")):
            is_same = recorded == content_digest(path)
        elif not found:  # editors drop the mark of a picture, and nobody edits a video in place
            is_media = path.suffix.lower() in (*CONTAINERS, ".png", ".jpg", ".jpeg")
            return "" if is_media else "has no digest that would tell whether it was edited"
    return "" if is_same else "was edited"
