"""A hidden file beside an output holds its digest: only an unedited one is replaced unasked."""

from pathlib import Path

from losh.core.runtime.files import LITTER, content_digest
from losh.errors import UserError

OVERWRITE = "Name another file, or add --overwrite"
LEFTOVERS = (".DS_Store", "._*", *LITTER, "labels/*.cache")
"""What file managers and Ultralytics put into a folder that they only read."""


def files_in(folder: Path) -> list[Path]:
    """Return the files below an output folder in order, without LEFTOVERS."""
    files = (file for file in folder.rglob("*") if not file.is_dir())
    return sorted(file for file in files if not any(map(file.match, LEFTOVERS)))


def seal_of(path: Path) -> Path:
    """Return the hidden file with the digest of a folder, a file or a dataset's masks."""
    return path / ".losh-predict" if path.is_dir() else path.with_name(f".{path.name}.sha256")


def seal_beside(path: Path) -> None:
    """Write the hidden file with the digest of a complete folder or file."""
    seal_of(path).write_text(content_digest(path, LEFTOVERS))


def matches_seal(path: Path) -> bool:
    """Return whether an output has a seal, and is as it was then."""
    seal = seal_of(path)
    sealed = seal.is_file() and seal.read_bytes().split(b"\n")[0]
    return bool(sealed) and sealed == content_digest(path, LEFTOVERS).encode()


def require_replaceable(path: Path) -> None:
    """Refuse, by a UserError, to replace a file that was edited or has no seal."""
    if path.is_file() and not matches_seal(path):
        why = "was edited" if seal_of(path).is_file() else "exists, and may hold your work"
        raise UserError(f"{path} {why}", OVERWRITE)
