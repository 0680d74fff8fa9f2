"""Each output's manifest: a hidden file that tells whether the output was edited.

Only an unedited output is replaced unasked.
"""

import json
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from losh.core.runtime.files import LITTER, atomic_write, exists, is_dir, is_file, paths_below
from losh.core.runtime.hashes import content_digest, sha256_of
from losh.core.runtime.user_files import read_limited_json
from losh.errors import UserError
from losh.migrations import outputs as earlier

OVERWRITE = "Name another file, or add --overwrite"
EDITED = "was edited"
LEFTOVERS = (".DS_Store", "._*", *LITTER, "labels/*.cache")
"""What file managers and Ultralytics put into a folder that they only read."""
INSIDE = ".losh-predict"
"""A YOLO folder holds its manifest. One of masks does not, since programs read all of its files."""


@dataclass(frozen=True)
class Manifest:
    """What an output held when it was written."""

    digests: dict[str, str]
    """By part; see `digests_of`. Empty: the output has no manifest."""
    objects: dict[str, str] = field(default_factory=dict)
    """Of a dataset's masks: each sentence's cell `object` in the table. In masks.zip, by folder."""
    made_of: dict[str, str] = field(default_factory=dict)
    """Of a batch's output: the digests by which a later run skips it."""
    sentences: dict[str, str] = field(default_factory=dict)
    """Of the folder of --masks: each sentence by its number, from 1. In masks.zip, by folder."""

    def write(self, file: Path) -> None:
        """Write it, whole or not at all."""
        with atomic_write(file) as part:
            part.write_text(json.dumps(vars(self)))  # ASCII: a frame's name need not be UTF-8


def manifest_of(path: Path, entry: str = "") -> Path:
    """Return the manifest's file for an output, or for a video's entry in labels of several."""
    tail = entry and f".{entry}"
    if path.is_dir():
        if entry or is_file(path / "data.yaml"):
            return path / f"{INSIDE}{tail}"
        path = path.resolve()  # the folder is replaced, not a link to it
    return path.with_name(f".{path.name}{tail}.sha256")


def read_manifest(path: Path, entry: str = "") -> Manifest:
    """Return an output's manifest; without a readable one, what an earlier release recorded."""
    with suppress(OSError, ValueError, TypeError, UserError):
        stored = dict(read_limited_json(manifest_of(path, entry)))
        return Manifest(**{key: dict(value) for key, value in stored.items()})
    return Manifest({}, earlier.objects_of(path), earlier.receipt_of(path, entry))


def write_manifest(path: Path) -> None:
    """Record what a complete file or folder holds."""
    Manifest(digests_of(path)).write(manifest_of(path))


def files_in(path: Path) -> list[Path]:
    """Return a file itself, or those below a folder in order, without LEFTOVERS and manifest."""
    if not is_dir(path):
        return [path] if exists(path) else []
    files = (file for file in paths_below(path, ()) if not is_dir(file) and file != path / INSIDE)
    return sorted(file for file in files if not any(map(file.match, LEFTOVERS)))


def digests_of(path: Path) -> dict[str, str]:
    """Return the SHA-256 of each of an output's files by its name there; a file's own is "."."""
    return {
        # Reading a pipe would wait for ever.
        file.relative_to(path).as_posix(): sha256_of(file) if is_file(file) else "no file"
        for file in files_in(path)
    }


def why_kept(path: Path) -> str:
    """Return why an existing output may hold somebody's work, to follow its name; else nothing."""
    if not (written := read_manifest(path).digests):
        same = earlier.is_unedited(path, files_in(path), lambda: content_digest(path, LEFTOVERS))
        return {True: "", False: EDITED, None: "may hold your work"}[same]
    now = digests_of(path)
    for name, digest in now.items():
        if digest != written.get(name):
            why = EDITED if name in written else "may hold your work"
            return why if name == "." else f"holds {name}, which {why}"
    # A lost PNG is just made again, but a label is deleted on purpose.
    return "" if all(name.endswith(".png") for name in written.keys() - now) else EDITED


def require_replaceable(path: Path) -> None:
    """Refuse, by a UserError, to replace a file that was edited or is not ours."""
    if is_file(path) and (why := why_kept(path)):
        raise UserError(f"{path} exists, and {why}", OVERWRITE)
