"""Stage find_candidates: objects of a dataset that a ready model finds by the expressions.

Usage: python stages/find_candidates.py NAME
"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import dataset_stage, scratch_of
from losh.data.candidates import write_candidates

if __name__ == "__main__":
    with dataset_stage() as (params, name):
        write_candidates(name, params, scratch_of(params))
