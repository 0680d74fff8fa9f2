"""Take over a dataset whose archives an earlier release unpacked into one folder."""

import json
import os
import shutil
from collections import Counter
from pathlib import Path

MARKS = ".unpacked"
"""The folder in which those releases listed the files of each archive, and its size and time."""


def sort_into_stores(
    folder: Path, source: Path, stores: dict[Path, Path], rest: Path
) -> list[Path]:
    """Move what an earlier release unpacked into `folder` to where today's keeps it.

    The files of an unchanged archive go to its folder in `stores`, so that it is not unpacked
    again; these archives are returned. All other files go to the folder `rest`.
    """
    marks, moved = folder / MARKS, []
    listed = {path.stem: json.loads(path.read_text()) for path in marks.glob("*.files")}
    owners = Counter(name for names in listed.values() for name in names)
    for archive, store in stores.items():
        names, mark = listed.get(archive.name), marks / f"{archive.name}.json"
        moves = {folder / name: name for name in names or ()}
        if (place := Path(os.path.relpath(archive, source))).parent.name:  # as on the hub
            part = place.with_name(archive.name.partition(".")[0])
            moves, mark = {folder / part: part.name}, marks / place
        status = archive.stat()
        identity = {"bytes": status.st_size, "mtime_ns": status.st_mtime_ns}
        if (
            moves
            and not store.exists()
            and mark.is_file()
            and json.loads(mark.read_text()) == identity
            and all(owners[name] <= 1 and _is_own(path, folder) for path, name in moves.items())
        ):
            unfinished = store.with_name(f".moved-{store.name}")
            for path, name in moves.items():
                os.renames(path, unfinished / name)
            os.replace(unfinished, store)
            moved.append(archive)
    for at, folders, files in os.walk(folder):
        folders[:] = [name for name in folders if not name.startswith(".")]
        for path in (Path(at, name) for name in files if not os.path.islink(f"{at}/{name}")):
            os.renames(path, rest / path.relative_to(folder))
    shutil.rmtree(marks)
    return moved


def _is_own(path: Path, folder: Path) -> bool:
    """Whether a file is there, and not behind a link to the user's."""
    return path.exists() and path.resolve().is_relative_to(folder.resolve())
