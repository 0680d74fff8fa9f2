"""Stage train: one command for one CPU, one GPU or many. Usage: python stages/train.py

It runs in one process per visible GPU, or on a CPU in two that share the cores, but in no more than
the batch has clips; LOSH_PROCESSES or torchrun set another number. train.batch_size counts those
of all processes.
"""

import sys
from functools import partial
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.runtime.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.params import Params
from losh.core.runtime.distributed import launch, processes_wanted
from losh.core.runtime.stage import running_stage, scratch_of


def run(params: Params) -> None:
    """Train in one of the processes. The one that only starts them imports no network."""
    from losh.train.training import train

    train(params, Path("data/model"), Path("metrics"), scratch=scratch_of(params))


if __name__ == "__main__":
    with running_stage() as params:
        # On two cores two processes of one thread train faster than one of two threads: small
        # operations do not divide well.
        processes = processes_wanted(on_cpu=2, batch_size=params.train.batch_size)
        launch(partial(run, params), processes)
