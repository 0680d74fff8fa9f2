"""The experiments that DVC has saved, as git lists them; without the import of DVC."""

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
