"""Stage compute_flow: optical flow around annotated frames of a dataset.

Usage: python stages/compute_flow.py NAME
"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import dataset_stage, scratch_of
from losh.data.flow.compute import compute_flow
from losh.data.flow.quality import write_flow_metrics

if __name__ == "__main__":
    with dataset_stage() as (params, name):
        frames, out = Path("data/frames") / name, Path("data/flow") / name
        is_wanted = name in params.flow_datasets
        compute_flow(frames, out, params.flow, scratch_of(params), is_wanted)
        write_flow_metrics(name, dataset=params.datasets[name])
