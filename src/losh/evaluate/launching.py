"""Start the processes of the stage evaluate. The one that only starts others imports no network."""

from functools import partial

from losh.core.params import Params
from losh.core.runtime.distributed import launch, processes_wanted


def launch_evaluation(params: Params, name: str) -> None:
    """Run `evaluation.evaluate_dataset` in one process per GPU, or in this one."""
    launch(partial(_evaluate, params, name), processes_wanted())


def _evaluate(params: Params, name: str) -> None:
    from losh.evaluate.evaluation import evaluate_dataset

    evaluate_dataset(params, name)
