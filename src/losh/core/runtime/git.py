"""Ask git, where there may be none."""

import os
import shlex
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from losh.core.runtime.files import project_folder
from losh.errors import UserError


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


def untracked_files(*paths: str, ignored: bool = False) -> list[str]:
    """Return the project's untracked files below `paths`; with `ignored`, the ignored ones."""
    options = ["--others", "--exclude-standard", "-z", *(["--ignored"] if ignored else [])]
    listed = git(project_folder(), "--literal-pathspecs", "ls-files", *options, "--", *paths)
    return (listed or "").split("\0")[:-1]


def show_edit_to_git(file: Path) -> None:
    """In an experiment, make sure that git notices what `-S` has changed in this file.

    DVC resets and edits the file within a second, and git compares only seconds and sizes. After a
    failed `-S train.seed=1`, `git status` would be clean and `git checkout` would keep the value.
    """
    if "DVC_EXP_BASELINE_REV" in os.environ:
        with suppress(OSError):
            status = file.stat()
            os.utime(file, (status.st_atime, status.st_mtime + 1))


def require_tracked(names: Iterable[str]) -> None:
    """In an experiment, refuse files that its commit would lack. Git may ignore data, but no code.

    Raises:
        UserError: names the files, and the command that adds them.
    """
    if "DVC_EXP_BASELINE_REV" not in os.environ:
        return
    project = project_folder()
    inside = (name for name in set(names) if not name.startswith(("/", "..")))
    names = [name for name in inside if os.path.exists(project / name)]
    if not names:
        return
    ignored = [name for name in untracked_files(*names, ignored=True) if name.endswith(".py")]
    if lacking := [*untracked_files(*names), *ignored]:
        command = shlex.join(["git", "add", *(["-f"] if ignored else []), *lacking])
        raise UserError(
            f"git does not track {', '.join(lacking)}, so this experiment would lose that code",
            f"Run `{command}`, then start the experiment again",
        )
