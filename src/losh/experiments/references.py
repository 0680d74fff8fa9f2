"""The experiments that DVC has saved, as git lists them, and their files. DVC is imported late."""

from dataclasses import dataclass
from pathlib import Path

from losh.core.runtime.git import git


@dataclass(frozen=True)
class Reference:
    """Where git keeps one experiment that DVC has saved: refs/exps/4d/e6128.../NAME."""

    name: str
    commit: str
    """The experiment's own."""
    start: str
    """The commit that it was started from."""


def project_prefix() -> str:
    """Return the project's folder in its git repository, with a final slash; "" for the root."""
    return (git(Path(), "rev-parse", "--show-prefix") or "").rstrip("\n")


def references(root: Path = Path()) -> list[Reference]:
    """Return the saved experiments of a clone, the newest first; none where there is no git."""
    listed = git(
        root,
        "for-each-ref",
        "--sort=-committerdate",
        "--format=%(objectname) %(refname)",
        "refs/exps",
    )
    saved = []
    for line in (listed or "").splitlines():
        commit, *parts = line.replace(" ", "/").split("/")
        if len(parts) == 5 and len(parts[2]) == 2:  # the others are stashes and running ones
            saved.append(Reference(parts[4], commit, parts[2] + parts[3]))
    return saved


def cached_output(path: Path, rev: str) -> bytes | None:
    """Return a file of an experiment or commit, from Git or DVC's cache.

    None where there is no such revision, or its file is not in the cache.
    """
    import dvc.api
    from dvc.exceptions import DvcException
    from dvc.scm import SCMError
    from dvc_data.index import DataIndexError

    try:  # DVC takes a revision's paths from git's root
        return dvc.api.read(Path(project_prefix(), path).as_posix(), rev=rev, mode="rb")
    except DvcException, SCMError, DataIndexError, OSError:
        return None
