"""Stage check: all of params.yaml and the files that it names, before any other stage runs.

Usage: python stages/check.py
"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.checks.advice import advising
from losh.checks.check import check_inputs, require_runnable
from losh.core.stage.entry import running_stage

if __name__ == "__main__":
    with running_stage(advising(require_runnable)) as params:
        check_inputs(params)
        print("check: the parameters, and the files that they name, are in order")
