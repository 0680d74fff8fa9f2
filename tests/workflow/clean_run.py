"""Run the stages up to train in the working folder, or one, without DVC or watching.

Usage: python clean_run.py [STAGE], in a copy of a project that has no scratch/.
"""

import os
import runpy
import sys
from contextlib import nullcontext

PER_DATASET = ("download", "extract_frames", "compute_flow", "parse_text")

if __name__ == "__main__":
    sys.path[0] = os.path.abspath("src")
    from losh.core.configuration import load_params
    from losh.core.runtime import stage

    stage.watched = nullcontext
    commands = [[name, dataset] for name in PER_DATASET for dataset in load_params().datasets]
    commands = [sys.argv[1:]] if sys.argv[1:] else [*commands, ["train_data"], ["train"]]
    for name, *arguments in commands:
        sys.argv = [f"stages/{name}.py", *arguments]
        runpy.run_path(sys.argv[0], run_name="__main__")
