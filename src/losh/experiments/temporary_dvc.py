"""DVC's command line for `dvc exp run --temp`, without its misleading lines and its ASCII limit.

Usage: python -m losh.experiments.temporary_dvc exp run --temp ...
"""

import logging
import sys
from functools import partial
from typing import Any

from dvc.cli import main
from dvc.repo.experiments.executor import local
from dvc.ui import ui


def run(arguments: list[str]) -> int:
    """Run DVC in this process, which it changes for good; return the exit code."""
    # A copy gets the project's path and git's settings, which DVC would write as ASCII.
    local.ConfigObj = partial(local.ConfigObj, encoding="utf-8")
    # A new clone's dvc.lock names outputs that its cache lacks. The run makes them.
    logging.getLogger("dvc_data.index.checkout").addFilter(
        lambda record: not str(record.msg).startswith("No file hash info")
    )
    write = ui.write

    def write_but_advice(*objects: Any, **options: Any) -> None:
        if "dvc exp apply" not in str(objects):  # that deletes edits of data under `dvc add`
            write(*objects, **options)

    ui.write = write_but_advice
    return main(arguments)


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))
