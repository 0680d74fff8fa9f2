"""Start the processes of the stage train. The one that only starts others imports no network."""

from functools import partial
from pathlib import Path

from losh.core.params import Params
from losh.core.runtime.distributed import launch, processes_wanted
from losh.core.stage.entry import scratch_of


def launch_training(params: Params) -> None:
    """Run `training.train` in as many processes as suit this machine."""
    # On two cores two processes of one thread train faster than one of two threads: small
    # operations do not divide well.
    launch(partial(_train, params), processes_wanted(on_cpu=2, batch_size=params.train.batch_size))


def _train(params: Params) -> None:
    from losh.train.training import train

    train(params, Path("data/model"), Path("metrics"), scratch=scratch_of(params))
