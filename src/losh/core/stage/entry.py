"""A stage's entry point: it checks params.yaml, and shows a user's mistake as one line."""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path

from losh.core.configuration import check_params, read_yaml
from losh.core.params import Params
from losh.core.reuse.watching import watched
from losh.core.runtime.files import read_json
from losh.core.runtime.git import require_collectable, show_edit_to_git
from losh.core.runtime.layout import PARAMS, SCRATCH
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.stopping import Stopped, say_stopped
from losh.core.runtime.timing import recorded, stage_name
from losh.core.stage.recovery_hints import recovery_hints
from losh.errors import UserError, one_line_errors

TRIAL = SCRATCH / "trial"


@contextlib.contextmanager
def running_stage(advice: contextlib.AbstractContextManager | None = None) -> Iterator[Params]:
    """Run the block as a stage, with its errors and records; yield params.yaml's parameters.

    Args:
        advice: surrounds the checking of params.yaml and the block, and may add to their errors.
    """
    keep_freed_memory()
    show_edit_to_git(PARAMS)
    try:
        with one_line_errors(), recovery_hints(stage_name()), advice or contextlib.nullcontext():
            require_collectable()
            values = read_yaml(PARAMS)
            params = check_params(values)
            if params.trial:
                _begin_trial()
            with recorded(), watched(values):
                yield params
    except KeyboardInterrupt:  # of a script without `prepare_process`
        say_stopped()
        raise Stopped from None


def _begin_trial() -> None:
    """Refuse a trial that an experiment has left in params.yaml; else prepare to time this stage.

    Raises:
        UserError: `dvc exp run` did not start this stage.
    """
    if "DVC_EXP_BASELINE_REV" not in os.environ:
        raise UserError(
            "trial is set, so this would run on a few videos",
            "For the whole run set it to null; a trial is `dvc exp run --temp -S trial=8`",
        )
    # A pool's start would hide the time of so few items.
    if Path(sys.argv[0]).stem.startswith(("extract", "compute", "find")):
        os.environ.update(LOSH_WORKERS="1", LOSH_CLUSTER="")


def scratch_of(params: Params) -> Path:
    """Return a run's scratch folder. A trial has its own, since a stage prunes the one it uses."""
    return TRIAL.absolute() if params.trial else SCRATCH


@contextlib.contextmanager
def dataset_stage() -> Iterator[tuple[Params, str]]:
    """As `running_stage`; also yield the dataset that the script's only argument names."""
    with running_stage() as params:
        name = sys.argv[1] if len(sys.argv) == 2 else ""
        if name not in params.datasets:
            raise UserError(
                f"{sys.argv[0]} takes the name of a dataset of params.yaml "
                f"({', '.join(params.datasets)}), not {name!r}"
            )
        _require_checked(params)
        yield params, name


def _require_checked(params: Params) -> None:
    """Refuse a section that DVC sees through the stage check, and that was edited since."""
    record = Path("data/inputs", Path(sys.argv[0]).stem + ".json")
    if "DVC_STAGE" not in os.environ or not record.is_file():
        return
    for name, values in read_json(record, "dvc repro check").get("sections", {}).items():
        if getattr(params, name).model_dump(mode="json") != values:
            raise UserError(
                f"{name} changed after the stage check ran, so DVC would record other values",
                "Run `dvc repro check`, and this command again",
            )
