"""Stage download: put a dataset in data/raw/<name>. Usage: python stages/download.py NAME"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import dataset_stage
from losh.data.download import download
from losh.data.download.scope import needed_scope
from losh.data.download.trial import Trial

if __name__ == "__main__":
    with dataset_stage() as (params, name):
        download(
            name,
            params.datasets[name],
            Path("data/raw") / name,
            # A model that is given needs no training.
            for_training=name in params.train.datasets and params.train.epochs > 0,
            watched=Path(f"data/inputs/sources/{name}.json"),
            trial=Trial.of(params),
            scope=needed_scope(name, params),
        )
