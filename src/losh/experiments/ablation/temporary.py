"""Run the ablation's rows one by one in DVC's temporary copies of the project."""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from filelock import lock_descriptor

from losh.core.reuse.digests import COPIES
from losh.core.reuse.dvc_files import stage_definitions
from losh.core.runtime.git import git
from losh.errors import UserError
from losh.experiments.references import project_prefix, references
from losh.experiments.runs import dvc

_LOCK = Path(".dvc/tmp/ablation.lock")
"""Each row's copy gets this file too, which tells it from the copies of other experiments."""


@contextmanager
def only_ablation() -> Iterator[None]:
    """Keep other ablations of this project out, and remove the copies that a killed one has left.

    Raises:
        UserError: another one runs, which may be about to start the same rows.
    """
    _LOCK.parent.mkdir(parents=True, exist_ok=True)
    with _LOCK.open("a") as lock:
        try:
            is_free = lock_descriptor(lock.fileno(), blocking=False)
        except OSError:  # the file system has no locks, so a copy may be in use
            pass
        else:
            if not is_free:
                what = "a row of the ablation still runs in this project"
                raise UserError(what, "Wait for it, or stop its `exp run`")
            for copy in Path(COPIES, "standalone").glob("*"):
                if copy.is_symlink():  # of `lent_files`
                    copy.unlink()
                elif (copy / project_prefix() / _LOCK).exists():
                    shutil.rmtree(copy, ignore_errors=True)
        os.set_inheritable(lock.fileno(), True)  # DVC may outlive this process
        yield


def run_in_copy(name: str, options: list[str]) -> None:
    """Run the experiment `name` with these options of `dvc exp run`, within `only_ablation`.

    Untracked code is copied, and joins the experiment's commit. All else is lent: `lent_files`.

    Raises:
        UserError: it failed, or was not saved.
    """
    copied = (f"--copy-paths={path}" for path in (_LOCK, *_untracked_inputs()))
    before = {*references()}
    try:
        dvc("exp", "run", "--temp", "--name", name, *options, *copied, shown=True)
    except UserError:
        raise UserError(
            f"{name} failed, as DVC says above, and the rows after it have not run",
            "Mend that or leave the row out of --rows, and repeat the command: finished rows stay",
        ) from None
    if {*references()} <= before:  # DVC exits with 0 where git fails to fetch from the copy
        raise UserError(
            f"{name} has run, but DVC could not save it as an experiment",
            "Delete refs that `git for-each-ref` lists as tree or blob, and repeat the command",
        )


def _untracked_inputs() -> list[str]:
    """Return the files of code and of stages' deps that git neither tracks nor ignores.

    A folder without any tracked file stands for its files, since DVC would not make it for them.
    """
    deps = (dep for stage in stage_definitions().values() for dep in stage.get("deps", ()))
    paths = {re.sub(r"\$\{.*", "*", dep) for dep in deps if isinstance(dep, str)}
    paths = {one for one in paths if not one.startswith(("/", "..", "data/", "metrics/", "*"))}

    def untracked(*options: str) -> list[str]:
        listed = git(Path(), "ls-files", "-z", "--others", "--exclude-standard", *options)
        return (listed or "").split("\0")[:-1]

    files = [Path(name) for name in untracked("--", "src", "stages", *paths)]
    places = {place for file in files for place in (file, *file.parents)}
    return [name for name in untracked("--directory") if Path(name) in places]
