"""The part of the stage check that keeps edits of files under `dvc add` from being lost.

No stage depends on a .dvc file, so a run stores no edit in DVC's cache. `dvc exp apply` would then
put the recorded files in their place without a question.
"""

import os
import shlex
from collections.abc import Iterable
from pathlib import Path

from losh.core.runtime.files import project_folder
from losh.core.runtime.git import git
from losh.errors import UserError


def require_stored(read: Iterable[Path]) -> None:
    """Refuse to read files that are under `dvc add`, unless its cache and .dvc file have them.

    Args:
        read: the files and folders that the run reads. Missing ones have nothing to lose.

    Raises:
        UserError: names the `dvc add` that stores them.
    """
    project, places = project_folder(), [place for path in read for place in _places(path)]
    listed = git(project, "ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.dvc")
    added = [
        name.removesuffix(".dvc")
        for name in sorted({*(listed or "").split("\0")} - {""})
        if (project / name).is_file() and _is_read(project / name.removesuffix(".dvc"), places)
    ]
    is_copy = project != Path.cwd()
    if edited := _edited(project, added):
        raise UserError(
            f"DVC has not stored {' and '.join(edited)} as it is now, "
            "so `dvc exp apply` would delete your edits",
            f"Run `dvc add {shlex.join(edited)}`{f' in {project}' if is_copy else ''} first",
        )
    # With a stage's name, an experiment's copy checks out no added file: it reads the project's.
    for name in added:
        ours = Path(f"{name}.dvc")
        if ours.is_file() and ours.read_bytes() != (project / ours).read_bytes():
            raise UserError(
                f"{name} has changed since this experiment was queued", "Queue it again"
            )


def _places(path: Path) -> set[Path]:
    """Return where a path lies, and where it leads: DVC's own links lead into its cache."""
    return {path.absolute().parent.resolve() / path.name, Path(os.path.realpath(path))}


def _is_read(added: Path, places: list[Path]) -> bool:
    holds_files = added.is_file() or any(files for _, _, files in os.walk(added))
    return holds_files and any(
        place.is_relative_to(added) or added.is_relative_to(place) for place in places
    )


def _edited(project: Path, added: list[str]) -> list[str]:
    """Return those that differ from their .dvc file, or that the cache lacks."""
    if not added:
        return []
    from dvc.repo import Repo  # takes a second

    with Repo(str(project)) as repo:
        stages = {name: repo.stage.load_one(str(project / f"{name}.dvc")) for name in added}
        return [name for name, stage in stages.items() if any(out.status() for out in stage.outs)]
