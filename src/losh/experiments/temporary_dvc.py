"""DVC's command line for `dvc exp run --temp`, with the project's untracked files and any settings.

Usage: python -m losh.experiments.temporary_dvc exp run --temp ...
"""

import logging
import shutil
import sys
from pathlib import Path
from typing import Any

from dvc.cli import main
from dvc.repo import Repo
from dvc.repo.experiments.executor import local
from dvc.repo.experiments.executor.local import ConfigObj
from dvc.ui import ui

from losh.experiments.lent_files import lent_files


def _settings(source: Any, list_values: bool = True) -> Any:
    """Read DVC's settings as UTF-8, for the project's path; of git's, return only the file."""
    return ConfigObj(source, encoding="utf-8") if list_values else Path(source)


def _copy_git_settings(executor: local.TempDirExecutor, file: Path) -> None:
    """Git allows much at which DVC's reader fails: repeated keys and sections, bare keys."""
    if file.is_file():  # a worktree has none
        shutil.copyfile(file, Path(executor.root_dir, ".git/config"))


def run(arguments: list[str]) -> int:
    """Run DVC in this process, which it changes for good; return the exit code."""
    local.ConfigObj, local.TempDirExecutor._update_git_config = _settings, _copy_git_settings
    # A new clone's dvc.lock names outputs that its cache lacks. The run makes them.
    logging.getLogger("dvc_data.index.checkout").addFilter(
        lambda record: not str(record.msg).startswith("No file hash info")
    )
    write, reproduce = ui.write, Repo.reproduce

    def write_but_advice(*objects: Any, **options: Any) -> None:
        if "dvc exp apply" not in str(objects):  # that deletes edits of data under `dvc add`
            write(*objects, **options)

    def reproduce_with_files(copy: Repo, *targets: Any, **options: Any) -> Any:
        with lent_files(copy):
            return reproduce(copy, *targets, **options)

    ui.write, Repo.reproduce = write_but_advice, reproduce_with_files
    return main(arguments)


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))
