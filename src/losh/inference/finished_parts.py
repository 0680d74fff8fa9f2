"""Each model's masks and their scores, by video or batch, kept in scratch/evaluate."""

import os
import zipfile
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter

from losh.core.reuse.items import read_item, row_of, write_item
from losh.core.runtime.files import add_to_zip, atomic_write
from losh.core.runtime.hashes import fingerprint
from losh.errors import UserError

_OUTPUTS = """
    expressions.csv intervals.json masks.zip submission.zip subjects.json subjects cases pictures
"""
"""All that our code writes into data/evaluate/D, but for hidden files."""
ADDED, LOWERED = "added_file", "lowered"
"""Marks of a folder whose parts a clean run might not repeat. It is kept only until a success."""
_adapter = cache(TypeAdapter[Any])


@dataclass
class Part:
    """The masks or the scores of one video or batch."""

    values: Any
    """JSON values; NumPy's and dataclasses are converted."""
    masks: dict[str, bytes] = field(default_factory=dict)
    """PNG files by their names in masks.zip."""
    is_lowered: bool = False
    """Whether memory ran out for it."""


@dataclass
class FinishedParts:
    """One item for each finished part; its PNG files are a zip.

    The folder is named by all that the masks share (`Job.name`), and an item by its own data.
    """

    folder: Path | None = None
    """None keeps nothing."""
    out: Path | None = None
    """The evaluation's output, in which edited code may write further files for each part."""
    files: list[Path] = field(default_factory=list, init=False)
    """Of each part that this process has read or written: its zip, or else its row."""
    reused: int = field(default=0, init=False)
    """How many of them it has read."""

    def item(self, key: Any) -> Path:
        """Return the zip of a part's PNG files; its values lie in the `row_of` that."""
        assert self.folder is not None
        return self.folder / f"{fingerprint(key)}.zip"

    def read(
        self, key: Any, kind: Any = Any, fits: Callable[[Any], bool] = lambda _: True
    ) -> Part | None:
        """Return a part, with values of type `kind`; None if it is missing, damaged or unfit."""
        if self.folder is None:
            return None
        item = self.item(key)
        if (kept := read_item(item, by_contents=True)) is None or not fits(kept["values"]):
            return None
        part = Part(_adapter(kind).validate_python(kept["values"]))
        if kept["has_masks"]:
            with zipfile.ZipFile(item) as archive:
                part.masks = {name: archive.read(name) for name in archive.namelist()}
        self.files.append(item if part.masks else row_of(item))
        self.reused += 1
        return part

    def write(self, key: Any, part: Part) -> None:
        """Keep a part, whole or not at all."""
        if self.folder is None:
            return
        if part.is_lowered:
            (self.folder / LOWERED).touch()
        if self.out and (added := _added_file(self.out)) and not (self.folder / ADDED).exists():
            print(f"note: each run computes all videos, since reuse would not write {added} again")
            (self.folder / ADDED).write_bytes(os.fsencode(added.name))
        item = self.item(key)
        if part.masks:
            with atomic_write(item) as file, zipfile.ZipFile(file, "w") as archive:
                for name, data in part.masks.items():
                    add_to_zip(archive, name, data)
        write_item(item, {"values": part.values, "has_masks": bool(part.masks)})
        self.files.append(item if part.masks else row_of(item))


def read_masks(item: Path, kind: Any) -> Any:
    """Return the masks of a type that `predict` has kept in an item.

    Raises:
        UserError: it was removed or damaged since.
    """
    if (kept := read_item(item)) is None:
        raise UserError(f"{row_of(item)} was removed or damaged meanwhile", "Run the command again")
    return _adapter(kind).validate_python(kept["values"]["masks"])


def _added_file(out: Path) -> Path | None:
    return next((x for x in out.glob("[!.]*") if x.name not in _OUTPUTS.split()), None)
