"""Read a user's file whole, or parse its JSON, within the limits of size and nesting."""

import json
from pathlib import Path
from typing import Any

from losh.core.runtime.limits import MAX_FILE_BYTES, MAX_NESTING, check_size, too_deep


def read_limited(path: Path, limit: int = MAX_FILE_BYTES) -> bytes:
    """Return a file's bytes.

    Raises:
        UserError: it has more than `limit` bytes; a file on a disk is then not read.
        OSError: it cannot be read.
    """
    check_size(path, path.stat().st_size, limit)
    with path.open("rb") as file:
        data = file.read(-1 if path.is_file() else limit + 1)  # a pipe does not tell its size
    check_size(path, len(data), limit)
    return data


def parse_json(data: bytes | str, name: object, **options: Any) -> Any:
    """Parse JSON with the `options` of `json.loads`; bytes may be in any encoding of Unicode.

    Raises:
        UserError: it is nested deeper than MAX_NESTING; the line begins with `name`.
        ValueError: it is not JSON.
    """
    try:
        value = json.loads(data, **options)
    except RecursionError:
        raise too_deep(name) from None
    level: list[Any] = [[value]]
    for _ in range(MAX_NESTING + 1):
        inner = (one.values() if type(one) is dict else one for one in level)
        if not (level := [one for some in inner for one in some if type(one) in (dict, list)]):
            return value
    raise too_deep(name)


def read_limited_json(path: Path) -> Any:
    """Return a JSON file's values; raise as `read_limited` and `parse_json` do."""
    return parse_json(read_limited(path), path)
