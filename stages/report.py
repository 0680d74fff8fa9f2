"""Stage report: one page of all that was measured. Usage: python stages/report.py"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import running_stage
from losh.report.page import write_stage_page

if __name__ == "__main__":
    with running_stage() as params:
        write_stage_page(params)
