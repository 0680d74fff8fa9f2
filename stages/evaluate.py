"""Stage evaluate: score the trained model on a dataset. Usage: python stages/evaluate.py NAME"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import dataset_stage
from losh.evaluate.launching import launch_evaluation

if __name__ == "__main__":
    with dataset_stage() as (params, name):
        launch_evaluation(params, name)
