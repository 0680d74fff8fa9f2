"""Stage train: one command for one CPU, one GPU or many. Usage: python stages/train.py

It runs in one process per visible GPU, or on a CPU in two that share the cores, but in no more than
the batch has clips; LOSH_PROCESSES or torchrun set another number. train.batch_size counts those
of all processes.
"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import running_stage
from losh.train.launching import launch_training

if __name__ == "__main__":
    with running_stage() as params:
        launch_training(params)
