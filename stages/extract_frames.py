"""Stage extract_frames: frames and masks of a dataset, one file per video.

Usage: python stages/extract_frames.py NAME
"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import dataset_stage, scratch_of
from losh.data.frames import extract_frames

if __name__ == "__main__":
    with dataset_stage() as (params, name):
        raw, out = Path("data/raw") / name, Path("data/frames") / name
        extract_frames(raw, out, params.frames, scratch_of(params))
