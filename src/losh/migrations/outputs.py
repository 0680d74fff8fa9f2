"""Read what releases up to 0.18.0 recorded of an output, in place of its manifest.

Its digest stood in a hidden file, or within each of its files. A batch added a receipt.
"""

import hashlib
import json
import mmap
import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

_OWN_DIGEST = re.compile(rb"losh predict sha256:([0-9a-f]{64})")
_UNREADABLE = (OSError, ValueError, TypeError, RecursionError)


def is_unedited(path: Path, files: list[Path], digest: Callable[[], str]) -> bool | None:
    """Return whether an output with these files is as it was written; None if nothing tells.

    Args:
        digest: returns its `content_digest`.
    """
    if (beside := _digest_file(path)).is_file():
        return beside.read_bytes().split(b"\n")[0] == digest().encode()
    same = next((one for one in map(_has_own_digest, files) if not one), True)
    if same is None and path.is_file() and (recorded := receipt_of(path).get("output")):
        return recorded == digest()  # of 0.17.0
    return same


def entry_digests(entry: dict[str, Any]) -> dict[str, str]:
    """Return the digests that a video's entry in labels of several holds; 0.17.0 had one."""
    keys = {"shapes": "seal", "details": "details"}
    return {part: entry[key] for part, key in keys.items() if key in entry}


def objects_of(masks: Path) -> dict[str, str]:
    """Return each sentence's cell `object`, as it was written with a dataset's masks."""
    with suppress(*_UNREADABLE):
        return dict(json.loads(_digest_file(masks).read_text().partition("\n")[2]))
    return {}


def receipt_of(path: Path, entry: str = "") -> dict[str, str]:
    """Return of what a batch made an output, or a video's entry in it."""
    with suppress(*_UNREADABLE):
        path = Path(os.path.abspath(path))
        beside = path.with_name(f".{path.name}{entry and f'.{entry}'}.done")
        file = path / f".{entry}.done" if entry and path.is_dir() else beside
        return dict(json.loads(file.read_bytes()))
    return {}


def _digest_file(path: Path) -> Path:
    return path / ".losh-predict" if path.is_dir() else path.with_name(f".{path.name}.sha256")


def _has_own_digest(path: Path) -> bool | None:
    """Whether the digest within a file is that of its other bytes, but for a PNG's checksum."""
    if not path.is_file() or not path.stat().st_size:
        return None
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
        if not (found := _OWN_DIGEST.search(data)):
            return None
        with memoryview(data) as view:
            digest = hashlib.sha256(view[: found.start(1)])
            digest.update(view[found.end() + 4 * (data[:4] == b"\x89PNG") :])
        return digest.hexdigest().encode() == found[1]
