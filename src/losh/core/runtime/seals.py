"""A hidden file beside an output holds its digest: only an unedited one is replaced unasked."""

from pathlib import Path

from losh.core.runtime.files import content_digest
from losh.errors import UserError

OVERWRITE = "Name another file, or add --overwrite"


def seal_of(path: Path) -> Path:
    """Return the hidden file with the digest of a folder, a file or a dataset's masks."""
    return path / ".losh-predict" if path.is_dir() else path.with_name(f".{path.name}.sha256")


def seal_beside(path: Path) -> None:
    """Write the hidden file with the digest of a complete folder or file."""
    seal_of(path).write_text(content_digest(path))


def matches_seal(path: Path) -> bool:
    """Return whether an output has a seal, and is as it was then."""
    seal = seal_of(path)
    return seal.is_file() and seal.read_bytes().split(b"\n")[0] == content_digest(path).encode()


def require_replaceable(path: Path) -> None:
    """Refuse, by a UserError, to replace a file that was edited or has no seal."""
    if path.is_file() and not matches_seal(path):
        why = "was edited" if seal_of(path).is_file() else "exists, and may hold your work"
        raise UserError(f"{path} {why}", OVERWRITE)
