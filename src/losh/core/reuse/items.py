"""A finished item: written, found and checked here, whichever stage or command made it.

An item is named by all that decides it. Its row is a .json file, which is written last and holds
the item's JSON values under a checksum. An item with another ending is also a file beside its row,
such as a video's frames. Whatever is damaged counts as missing.
"""

import json
import os
import zlib
from contextlib import suppress
from dataclasses import is_dataclass
from pathlib import Path
from typing import Any

from losh.core.reuse.dvc_files import md5_of
from losh.core.runtime.files import atomic_write

MOST_NOTES = 4000
"""Items in a folder of `keep_note`. Each version of the package has about 500 modules."""


def row_of(item: Path) -> Path:
    """Return the file of an item's row."""
    return item.with_suffix(".json")


def write_item(item: Path, values: Any) -> Any:
    """Mark an item as finished, after its file, if it has one, was written.

    Args:
        values: JSON values other than None; NumPy's and dataclasses are converted.

    Returns:
        The values as `read_item` will return them.
    """
    row = {"values": values}
    if item != row_of(item) and item.exists():
        status = item.stat()
        row |= {"size": status.st_size, "time": status.st_mtime_ns, "md5": md5_of(item)}
    text = json.dumps(row, default=_plain).encode()
    with atomic_write(row_of(item)) as part:
        part.write_bytes(_with_checksum(text))
    return json.loads(text)["values"]


def read_item(item: Path, by_contents: bool = False) -> Any:
    """Return an item's values; None if it is missing or damaged.

    Args:
        by_contents: read its file even if the size and time of that are the row's.
    """
    with suppress(OSError):
        if "md5" in (row := _read_row(item)):
            status = item.stat()
            is_touched = status.st_mtime_ns != row["time"]
            if status.st_size != row["size"]:
                return None
            if (is_touched or by_contents) and md5_of(item) != row["md5"]:
                return None
            if is_touched:  # it was copied or linked anew; spare later runs the reading
                with suppress(OSError):
                    write_item(item, row["values"])
        return row.get("values")
    return None


def item_md5(item: Path) -> str:
    """Return DVC's hash of an item's file, without reading that if its row has the hash."""
    return _read_row(item).get("md5") or md5_of(item)


def keep_note(item: Path, values: Any) -> None:
    """Write a small item that only saves time, if the disk allows. The oldest ones make room."""
    with suppress(OSError):
        if item.parent.is_dir() and len(os.listdir(item.parent)) >= MOST_NOTES:
            for old in sorted(item.parent.iterdir(), key=os.path.getmtime)[: -MOST_NOTES // 2]:
                old.unlink()
        write_item(item, values)


def _read_row(item: Path) -> dict[str, Any]:
    with suppress(OSError):
        content = row_of(item).read_bytes()
        if content == _with_checksum(text := content.partition(b",")[2][:-1]) and text:
            return json.loads(text)
    return {}


def _with_checksum(text: bytes) -> bytes:
    return b"[%d,%s]" % (zlib.crc32(text), text)


def _plain(value: Any) -> Any:
    return vars(value) if is_dataclass(value) else value.tolist()
