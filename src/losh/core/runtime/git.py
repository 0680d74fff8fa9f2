"""Ask git, where there may be none."""

import os
import shlex
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from losh.core.runtime.files import project_folder
from losh.errors import UserError


def git(
    root: Path, *arguments: str, given: str | None = None, index: Path | None = None
) -> str | None:
    """Return git's output for the input `given`; None where it fails or git is missing.

    Args:
        index: a file that stands in for git's index.
    """
    try:
        done = subprocess.run(
            ["git", *arguments],
            cwd=root,
            env=os.environ | {"GIT_INDEX_FILE": str(index)} if index else None,
            input=given,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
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


def untracked_files(*paths: str, ignored: bool = False, root: Path | None = None) -> list[str]:
    """Return the untracked files below `paths`; with `ignored`, the ignored ones.

    Args:
        root: the checkout; None is the project, also in an experiment's copy.
    """
    options = ["--others", "--exclude-standard", "-z", *(["--ignored"] if ignored else [])]
    listed = git(
        root or project_folder(), "--literal-pathspecs", "ls-files", *options, "--", *paths
    )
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
    inside = {name for name in names if not name.startswith(("/", ".."))}
    # What a link leads to is the project's.
    here = {x for x in inside if os.path.exists(x) and Path(x).resolve().is_relative_to(Path.cwd())}
    untracked, ignored = list[str](), list[str]()
    # A copy's own index is the experiment's commit; the project's may have changed since.
    for root, asked in ((Path(), here), (project_folder(), inside - here)):
        if there := [name for name in asked if os.path.exists(root / name)]:
            untracked += untracked_files(*there, root=root)
            ignored += untracked_files(*there, ignored=True, root=root)
    ignored = [name for name in ignored if name.endswith(".py")]
    if lacking := [*untracked, *ignored]:
        command = shlex.join(["git", "add", *(["-f"] if ignored else []), *lacking])
        raise UserError(
            f"git does not track {', '.join(lacking)}, so this experiment would lose that code",
            f"Run `{command}`, then start the experiment again",
        )


def require_whole_history(project: Path) -> None:
    """Refuse a project into which DVC cannot fetch an experiment; it hides that failure.

    Raises:
        UserError: the project is a shallow clone.
    """
    # Another branch may be shallow, after `git fetch --depth`; only this one's history counts.
    roots = git(project, "log", "--max-parents=0", "--format=%D", "--decorate=full", "HEAD") or ""
    if "grafted" in roots.replace(",", " ").split():
        raise UserError(
            f"{project} is a shallow clone, where DVC loses queued and temporary experiments",
            "Run `git fetch --unshallow` there, then start the experiment again",
        )


def require_collectable() -> None:
    """In a queued or temporary experiment, refuse one that DVC would lose at its end.

    Raises:
        UserError: the project is a shallow clone, or another experiment has taken this one's name.
    """
    if (project := project_folder()) == Path.cwd():
        return
    require_whole_history(project)
    name, start = (os.environ.get(f"DVC_EXP_{part}", "") for part in ("NAME", "BASELINE_REV"))
    other = git(project, "log", "-1", "--format=%ct", f"refs/exps/{start[:2]}/{start[2:]}/{name}")
    queued = git(Path(), "log", "-1", "--format=%ct", "refs/exps/exec/EXEC_MERGE")
    if other and queued and int(other) > int(queued):  # DVC has asked about an earlier one
        raise UserError(
            f"another experiment named {name} has finished since this one was queued, and DVC "
            "would keep only that",
            "Queue it again with another name",
        )
