"""Read the formats of published files: tables, pickles, numbered frames, COCO's masks.

Readers raise a UserError that names the file (and the line) if it is missing or not as published.
"""

import csv
import io
import json
import mmap
import os
import pickle
import re
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from pathlib import Path
from typing import Any

import numpy as np

from losh.core.media.decoding import RESTORE, damaged, read_bytes
from losh.core.media.masks import decode, draw_polygons
from losh.core.runtime.limits import LONGEST_SIDE, MAX_CHARACTERS, MAX_TEXT_BYTES
from losh.core.runtime.user_files import parse_json, read_limited
from losh.errors import UserError, first_line

OBJECT = re.compile(rb'"(\d+)"\s*:\s*\[')
"""An object's key in MeViS's mask_dict.json: no other string there is a number before a list."""
CACHED_OBJECTS = 64
"""Objects whose codes stay in memory: those of a video or two."""


def names_in(folder: Path) -> list[str]:
    """Return the sorted names in a folder, without hidden ones; empty if it does not exist."""
    try:
        return sorted(name for name in os.listdir(folder) if not name.startswith("."))
    except FileNotFoundError, NotADirectoryError:
        return []


def complete_names(names: Iterable[str], first: int) -> tuple[str, ...]:
    """Return the names of frames `first`, first + 1, ... up to the largest number in `names`.

    Names have no suffix; those that are not numbers are left out. A missing frame's name is filled
    in with five digits, so that position and number agree.
    """
    by_number = {int(name): name for name in names if name.isdecimal() and int(name) >= first}
    last = max(by_number, default=first - 1)
    return tuple(by_number.get(number, f"{number:05d}") for number in range(first, last + 1))


def read_text(path: Path, encoding: str = "utf-8-sig") -> str:
    """Return a text file's contents without a byte-order mark."""
    try:
        return read_limited(path, MAX_TEXT_BYTES).decode(encoding)
    except OSError as error:
        raise UserError(f"{path} cannot be read ({error.strerror})", RESTORE) from None
    except UnicodeDecodeError as error:
        raise damaged(f"{path} is not {encoding} text (byte {error.start})") from None


def read_rows(path: Path) -> Iterator[tuple[int, list[str]]]:
    """Yield (line number, cells) of each line of a CSV that is not blank.

    Each line is parsed alone: an unmatched quotation mark must not swallow the lines after it.
    """
    # Not splitlines(): a query may contain characters that it takes for line ends.
    for number, line in enumerate(re.split("\r{0,2}\n|\r", read_text(path)), start=1):
        if len(line) > MAX_CHARACTERS:
            what = f"has {len(line):,} characters; the limit is {MAX_CHARACTERS:,}"
            raise damaged(f"{path}:{number} {what}")
        if line.strip():
            yield number, next(csv.reader([line]))


def read_csv(path: Path, required: tuple[str, ...]) -> Iterator[tuple[int, dict[str, str]]]:
    """Yield (line number, column -> value) of each row after the header, values stripped.

    An unquoted comma in the last column, `query`, belongs to the query.
    """
    rows = read_rows(path)
    header = [column.strip().lower() for column in next(rows, (1, []))[1]]
    lacking = [column for column in required if column not in header]
    if lacking:
        raise UserError(f"{path}:1 has no column {lacking[0]}", f"It needs {','.join(required)}")
    for number, values in rows:
        if len(values) > len(header) and header[-1] == "query":
            values = [*values[: len(header) - 1], ",".join(values[len(header) - 1 :])]
        if len(values) != len(header):
            raise UserError(
                f"{path}:{number} has {len(values)} columns, not {len(header)}",
                "Quote a text that holds a comma",
            )
        yield number, {column: value.strip() for column, value in zip(header, values, strict=True)}


def read_json_object(path: Path) -> dict[str, Any]:
    """Return the object that a published JSON file holds."""
    try:
        table = parse_json(read_bytes(path), path)
    except ValueError as error:
        raise damaged(f"{path} is not the published {path.name} ({error})") from None
    if not isinstance(table, dict):
        raise damaged(f"{path} is not the published {path.name}")
    return table


def read_videos(
    path: Path, has_object: Callable[[dict[str, Any]], bool]
) -> dict[str, dict[str, Any]]:
    """Return `videos` of a meta_expressions.json: video -> {"frames": [...], "expressions": {...}}.

    `has_object` says whether an expression's entry names its objects as published.
    """
    try:
        videos = read_json_object(path)["videos"]
        for video, entry in videos.items():
            if "objects" in entry and "expressions" not in entry:
                raise UserError(
                    f"{path} lists each video's objects, and not its sentences and frames",
                    "Take the table of the competition's meta_expressions.zip",
                )
            if not isinstance(entry["frames"], list):
                raise ValueError(f"video {video} has no list of frames")
            for key, expression in entry["expressions"].items():
                if "exp" not in expression or not has_object(expression):
                    raise ValueError(f"video {video}, sentence {key} lacks its text or object")
        return videos
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise damaged(f"{path} is not the published {path.name} ({error})") from None


def read_plain_pickle(path: Path) -> Any:
    """Return the lists, dicts, strings and numbers of a pickle, without running code in it.

    A pickle can only call what it names, and here no name is resolved. Strings of Python 2 are read
    as Latin-1.
    """
    try:
        return _PlainUnpickler(io.BytesIO(read_bytes(path)), encoding="latin-1").load()
    except UserError:
        raise
    except Exception as error:  # damaged bytes make the unpickler raise nearly anything
        raise damaged(f"{path} is not a pickle of plain data ({first_line(error)})") from None


class _PlainUnpickler(pickle.Unpickler):
    def find_class(self, module_name: str, global_name: str) -> Any:
        raise pickle.UnpicklingError(f"{module_name}.{global_name} could run code")


def mask_of_polygons(polygons: Any, height: int, width: int) -> np.ndarray:
    """Return the union of polygons [[x1, y1, x2, y2, ...], ...] in px as bool [height, width].

    Raises:
        ValueError: they are not polygons.
    """
    if not isinstance(polygons, list):
        raise ValueError("its segmentation is not a list of polygons")
    for polygon in polygons:
        if (
            not isinstance(polygon, list)
            or len(polygon) < 6  # pycocotools would take four numbers for a box
            or len(polygon) % 2
            or not all(isinstance(value, int | float) for value in polygon)
            or not np.isfinite(polygon).all()
        ):
            raise ValueError("a polygon is not a list of at least three points x, y")
        if max(map(abs, polygon)) > 2 * LONGEST_SIDE:  # pycocotools stores its whole outline
            raise ValueError(f"a polygon has a point beyond the limit of {2 * LONGEST_SIDE:,} px")
    return decode(draw_polygons(polygons, (height, width)))


class MaskDict:
    """MeViS's mask_dict.json: `{"<object>": [run-length code or null for each frame]}`.

    The file of train has hundreds of megabytes, and every worker opens it: one pass finds where
    each object lies, and an object is parsed when it is asked for.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as m:
                starts = [(match[1].decode(), match.end() - 1) for match in OBJECT.finditer(m)]
                size = len(m)
        except ValueError:  # an empty file cannot be mapped
            starts, size = [], 0
        if not starts:
            raise damaged(f"{path} is not the published mask_dict.json")
        ends = [start for _, start in starts[1:]] + [size]
        self._ranges = {key: (start, end) for (key, start), end in zip(starts, ends, strict=True)}
        self._cached = lru_cache(maxsize=CACHED_OBJECTS)(self._parse)

    def codes(self, key: str) -> list[Any]:
        """Return an object's codes, one per frame; None where it is not visible."""
        if key not in self._ranges:
            raise damaged(f"{self.path} has no masks of object {key}")
        return self._cached(key)

    def _parse(self, key: str) -> list[Any]:
        start, end = self._ranges[key]
        with self.path.open("rb") as file:
            file.seek(start)
            text = file.read(end - start).decode("utf-8", "replace")
        try:
            return json.JSONDecoder().raw_decode(text)[0]
        except (ValueError, RecursionError) as error:
            raise damaged(f"{self.path} is damaged at object {key} ({error})") from None
