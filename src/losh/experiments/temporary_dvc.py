"""`dvc exp run --temp`, with the project's untracked files and any settings of git.

Usage: python -m losh.experiments.temporary_dvc exp run --temp ...

It extends internal classes of DVC, whose versions pyproject.toml therefore limits.
"""

import logging
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from dvc.cli import parse_args
from dvc.exceptions import DvcException
from dvc.repo import Repo
from dvc.repo.experiments import Experiments
from dvc.repo.experiments.executor.local import ConfigObj, TempDirExecutor
from dvc.repo.experiments.queue.tempdir import TempDirQueue
from dvc.repo.experiments.refs import WORKSPACE_STASH
from dvc.ui import ui

from losh.experiments.lent_files import lent_files


class _Copy(TempDirExecutor):
    def init_git(self, repo: Repo, *others: Any, **options: Any) -> None:
        # Its last step parses git's settings, and fails at repeated keys, which git allows.
        with suppress(SyntaxError, UnicodeError):
            super().init_git(repo, *others, **options)
        if (file := Path(repo.scm.root_dir, ".git/config")).is_file():  # a worktree has none
            shutil.copyfile(file, Path(self.root_dir, ".git/config"))

    def _update_config(self, update: dict[str, Any]) -> None:
        """Write DVC's settings as UTF-8: they hold the project's path."""
        settings = ConfigObj(
            str(Path(self.root_dir, self.dvc_dir, "config.local")), encoding="utf-8"
        )
        settings.merge(update)
        settings.write()

    @classmethod
    @contextmanager
    def _repro_dvc(cls, *given: Any, **options: Any) -> Iterator[Repo]:
        with super()._repro_dvc(*given, **options) as copy:
            # Only while the stages run, since DVC then commits the copy.
            copy.reproduce = lent_files(copy)(copy.reproduce)
            yield copy


class _Queue(TempDirQueue):
    @classmethod
    def init_executor(cls, experiments: Experiments, entry: Any, _: Any, **options: Any) -> _Copy:
        return super().init_executor(experiments, entry, _Copy, **options)


class _Experiments(Experiments):
    @property
    def tempdir_queue(self) -> _Queue:
        return _Queue(self.repo, WORKSPACE_STASH)

    def _log_reproduced(self, *_: Any, **__: Any) -> None:
        """Do not advise `dvc exp apply`, which deletes edits of data under `dvc add`."""


def run(arguments: list[str]) -> int:
    """Run the experiment; return the exit code."""
    # Its one warning is of outputs that a new clone's cache lacks. The run makes them.
    logging.getLogger("dvc_data.index.checkout").setLevel(logging.ERROR)
    ui.enable()
    given = parse_args(arguments)
    try:
        command = given.func(given)
        command.repo.experiments = _Experiments(command.repo)
        return command.do_run()
    except (DvcException, KeyboardInterrupt) as error:
        logging.getLogger("dvc").exception("" if error.args else "interrupted")
        return 1


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))
