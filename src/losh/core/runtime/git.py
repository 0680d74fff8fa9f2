"""Ask git, where there may be none."""

import subprocess
from pathlib import Path


def git(root: Path, *arguments: str) -> str | None:
    """Return git's output; None where it fails or git is missing."""
    try:
        done = subprocess.run(
            ["git", *arguments], cwd=root, capture_output=True, encoding="utf-8", errors="replace"
        )
    except OSError:
        return None
    return done.stdout if done.returncode == 0 else None


def text_at(commit: str | None, name: str, root: Path = Path()) -> str | None:
    """Return the text of `root`/`name`; None where there is no such file.

    Args:
        commit: that has it; "" is git's index, and None the file as it lies there.
    """
    if commit is not None:
        return git(root, "show", f"{commit}:./{name}")
    path = root / name
    return path.read_text(encoding="utf-8-sig", errors="replace") if path.is_file() else None
