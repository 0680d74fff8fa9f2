"""Stage compute_features: frozen encoders' features of a dataset's frames and sentences.

Usage: python stages/compute_features.py NAME
"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import dataset_stage, scratch_of
from losh.train.features.compute import compute_features

if __name__ == "__main__":
    with dataset_stage() as (params, name):
        compute_features(name, params, scratch=scratch_of(params))
