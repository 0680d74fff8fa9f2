"""Lend an experiment's temporary copy the files that git has not given it, such as weights."""

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from fnmatch import fnmatch
from pathlib import Path

from dvc.repo import Repo

from losh.core.runtime.files import project_folder
from losh.core.runtime.layout import SCRATCH

_NEVER = (".git", "*.dvc", "dvc.yaml", "dvc.lock", "__pycache__")
_COPIED = 2**20
"""Bytes up to which a file is copied, so that a run's own log replaces none in the project."""


@contextmanager
def lent_files(copy: Repo) -> Iterator[None]:
    """Let the copy in the working folder find the project's files, and those beside its repository.

    What DVC or a stage writes as an output is left out, so that a run replaces none of the
    project's. The lent files go afterwards, and never become part of the experiment's commit.
    """
    top = Path(copy.scm.root_dir)
    original = project_folder().joinpath(os.path.relpath(top)).resolve()
    outs = {Path(out.fs_path) for out in copy.index.outs}
    above_outs = {folder for out in outs for folder in out.parents}
    deps = {Path(dep.fs_path) for dep in copy.index.deps if dep.is_in_repo}
    own = outs | (deps & above_outs) | {SCRATCH.absolute(), Path("metrics/live").absolute()}
    # DVC and git look through no link to a folder.
    real = above_outs | {folder for dep in deps for folder in dep.parents}

    def lacking(source: Path, target: Path) -> Iterator[tuple[Path, Path]]:
        for file in filter(os.path.exists, source.iterdir()):
            place = target / file.name
            if place in own or place.is_symlink() or any(fnmatch(file.name, x) for x in _NEVER):
                continue
            is_dep = not deps.isdisjoint([place, *place.parents])
            if file.is_dir() and (place.is_dir() or place in real or is_dep):
                place.mkdir(exist_ok=True)
                yield from lacking(file, place)
            elif not place.exists():
                yield file, place

    with ExitStack() as lent:
        for file, place in lacking(original, top):
            if file.is_file() and file.stat().st_size <= _COPIED and os.access(file, os.R_OK):
                shutil.copy2(file, place)
            else:
                place.symlink_to(file)
            lent.callback(place.unlink, missing_ok=True)
        for beside in {*original.parent.glob("*")} - {original}:
            with suppress(FileExistsError):  # another run has lent it
                (link := top.parent / beside.name).symlink_to(beside)
                lent.callback(link.unlink, missing_ok=True)
        yield
