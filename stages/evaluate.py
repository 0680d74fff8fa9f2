"""Stage evaluate: score the trained model on a dataset. Usage: python stages/evaluate.py NAME"""

import sys
from functools import partial
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.runtime.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.params import Params
from losh.core.runtime.distributed import launch, processes_wanted
from losh.core.runtime.stage import dataset_stage


def run(params: Params, name: str) -> None:
    """Evaluate in one of the processes. The one that only starts them imports no network."""
    from losh.evaluate.evaluation import evaluate_dataset

    evaluate_dataset(params, name)


if __name__ == "__main__":
    with dataset_stage() as (params, name):
        launch(partial(run, params, name), processes_wanted())
