"""SHA-256 digests of JSON values, files and folders."""

import hashlib
import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from losh.core.runtime.files import HIDDEN, is_file, paths_below
from losh.core.runtime.unrecorded import unrecorded


def fingerprint(*parts: Any) -> str:
    """Return 16 hex digits that change when any of the JSON-able parts changes."""
    return text_digest(json.dumps(parts, sort_keys=True, default=str))


def text_digest(text: str) -> str:
    """Return the first 16 hex digits of a text's SHA-256."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def sha256_of(path: Path) -> str:
    """Hex SHA-256 of a file's contents."""
    with unrecorded(), path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def content_digest(path: Path, ignored: Sequence[str] = ()) -> str:
    """Digest a file, or the names and contents of a folder's files: hex.

    Hidden files, __pycache__ and files that match a pattern of `ignored` do not count.
    """
    if is_file(path):
        return sha256_of(path)
    digest = hashlib.sha256()
    for name, file in folder_files(path):
        if not any(map(file.match, ignored)):
            digest.update(f"{name}\0{sha256_of(file)}\0".encode())
    return digest.hexdigest()


def folder_files(folder: Path) -> Iterator[tuple[str, Path]]:
    """Yield the files below a folder in order, by name and path; no hidden ones or __pycache__."""
    for file in sorted(filter(is_file, paths_below(folder, (*HIDDEN, "__pycache__")))):
        yield file.relative_to(folder).as_posix(), file
