"""Make up for the stage check where DVC leaves it out, as `dvc repro -s` and `--downstream` do."""

import json
import subprocess
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from losh.core.reuse.dvc_files import store_in_cache
from losh.core.reuse.items import read_item, write_item
from losh.core.reuse.loaded_files import forgetting
from losh.core.reuse.outdated import outdated_before
from losh.errors import UserError

_CHECKED_BY = Path(".dvc/tmp/losh_checked_by.json")
"""The `_dvc_command` that last ran the stage check."""


def note_check(outs: Iterable[str]) -> None:
    """Record which command of DVC runs the stage check, whose outputs these are."""
    if command := _dvc_command(outs):
        write_item(_CHECKED_BY, command)


@forgetting()  # the stage itself reads none of these files
def require_current_inputs(stage: str, outs: Iterable[str]) -> None:
    """If DVC runs this stage without the stage check, run that, and look at the earlier stages.

    Args:
        stage: its name in DVC.

    Raises:
        UserError: the check refuses, or an earlier stage is out of date.
    """
    if (command := _dvc_command(outs)) is None or command == read_item(_CHECKED_BY):
        return
    done = subprocess.run([sys.executable, "stages/check.py"], capture_output=True, text=True)
    for folder in ("data/code", "data/inputs"):
        for file in Path(folder).rglob("*.json"):
            store_in_cache(file)
    if done.returncode:
        last = done.stderr.strip().rpartition("\n")[2].removeprefix("error: ")
        raise UserError(f"the stage check fails: {last}")
    require_earlier_stages(stage)


def require_earlier_stages(stage: str) -> None:
    """Refuse, by a UserError, a stage whose inputs were made by other code, data or parameters."""
    if earlier := outdated_before(stage):
        raise UserError(
            f"{stage} would read old data, since earlier stages are out of date: "
            f"{', '.join(earlier)}",
            f"Run `dvc repro {stage}`. If their results cannot have changed, first run "
            f"`dvc commit -f {' '.join(earlier)}`",
        )


def _dvc_command(outs: Iterable[str]) -> Any:
    """Return the process id and words of the DVC command that writes these outputs, or None."""
    with suppress(OSError, ValueError, KeyError):
        writers = json.loads(Path(".dvc/tmp/rwlock").read_bytes())["write"]
        own = {Path(out).resolve() for out in outs}
        return next((one for path, one in writers.items() if Path(path).resolve() in own), None)
    return None
