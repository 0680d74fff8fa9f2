"""Stage train_data: what a training reads of train.datasets, for DVC to watch.

Usage: python stages/train_data.py
"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import running_stage
from losh.data.train_data import describe_train_data

if __name__ == "__main__":
    with running_stage() as params:
        names, validates = params.train.datasets, params.train.validation_fraction > 0
        describe_train_data(names, Path("data/train_data.json"), validates=validates)
