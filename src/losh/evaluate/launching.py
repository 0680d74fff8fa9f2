"""Start the processes of the stage evaluate. The one that only starts others imports no network."""

from functools import partial

from losh.core.params import Params
from losh.core.reuse.cache_key import StartingCode
from losh.core.runtime.distributed import launch, processes_wanted


def launch_evaluation(params: Params, name: str) -> None:
    """Run `evaluation.run_stage` in one process per GPU, or in this one."""
    launch(partial(_in_one_process, params, name), processes_wanted())


def _in_one_process(params: Params, name: str) -> None:
    code = StartingCode()
    from losh.evaluate.evaluation import run_stage

    run_stage(params, name, code)
