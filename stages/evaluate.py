"""Stage evaluate: score the trained model on a dataset. Usage: python stages/evaluate.py NAME"""

import sys
from functools import partial
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.runtime.stopping import stop_quietly

stop_quietly()  # before the imports that take seconds

from losh.core.runtime.distributed import launch, processes_wanted
from losh.core.runtime.stage import run_dataset_stage, scratch_of
from losh.evaluate.evaluation import evaluate
from losh.evaluate.subset import marked

if __name__ == "__main__":
    run_dataset_stage(
        lambda params, name: launch(
            partial(
                marked,
                partial(
                    evaluate,
                    name,
                    params.evaluate,
                    zero_shot=params.zero_shot,
                    start=params.train.start.file,
                    scratch=scratch_of(params),
                ),
                name,
                params.trial,
            ),
            processes_wanted(),
        )
    )
