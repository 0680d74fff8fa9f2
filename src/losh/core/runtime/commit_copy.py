"""Write a commit's files to another folder, with what a run of it had around them."""

from collections.abc import Mapping
from pathlib import Path

from losh.core.runtime.git import git
from losh.errors import UserError

_SUBMODULE = "160000"
"""Its mode in git's trees."""


def copy_of_commit(rev: str, copy: Path, outputs: Mapping[str, Path]) -> Path:
    """Copy the repository of the working folder; return the place of that folder in the copy.

    Links lead to all that git does not track, such as weights, and to the repository's neighbours.

    Args:
        outputs: files to link in place of today's, by their paths from the working folder.

    Raises:
        UserError: git lacks some of the commit's files.
    """
    top = Path((git(Path(), "rev-parse", "--show-toplevel") or "").rstrip("\n"))
    here = copy / Path.cwd().relative_to(top)
    for name, file in outputs.items():
        _link(file, here / name)
    if not _check_out(top, rev, copy):
        raise UserError(f"git cannot give the files of {rev[:8]}", "Run `git fetch`")
    for beside in {*top.parent.glob("*")} - {top}:
        _link(beside, copy.parent / beside.name)
    git(copy, "init", "--quiet")  # DVC resolves dvc.yaml only in a repository
    return here


def _check_out(repository: Path, rev: str, copy: Path) -> bool:
    """Write the files through an index of their own: `git archive` leaves some out."""
    copy.mkdir(parents=True, exist_ok=True)
    index, prefix = copy / ".index-of-the-copy", f"--prefix={copy}/"
    for command in (("read-tree", "--no-sparse-checkout", rev), ("checkout-index", "-af", prefix)):
        if git(repository, *command, index=index) is None:
            return False
    index.unlink()
    for entry in (git(repository, "ls-tree", "-r", "-z", rev) or "").split("\0"):
        if entry.startswith(_SUBMODULE):  # one that is not at hand may not be needed
            about, _, name = entry.partition("\t")
            _check_out(repository / name, about.split()[2], copy / name)
    listed = git(repository, "ls-files", "--others", "--directory", "-z") or ""
    for path in map(Path, filter(None, listed.split("\0"))):
        _link(repository / path, copy / path)
    return True


def _link(source: Path, place: Path) -> None:
    if source.name == "__pycache__" or place.is_symlink():
        return
    if place.is_dir() and source.is_dir():
        for inner in source.iterdir():
            _link(inner, place / inner.name)
    elif not place.exists():
        place.parent.mkdir(parents=True, exist_ok=True)
        place.symlink_to(source)
