"""Stage parse_text: the short expression of each long one of a dataset.

Usage: python stages/parse_text.py NAME
"""

import sys
from pathlib import Path

# The package next to this file: an experiment in another folder runs its own code.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "src")

from losh.core.stage.startup import prepare_process

prepare_process()  # before the imports that take seconds

from losh.core.stage.entry import dataset_stage
from losh.short_text.parse import parse_text
from losh.short_text.quality import write_text_metrics

if __name__ == "__main__":
    with dataset_stage() as (params, name):
        expressions = Path("data/raw") / name / "expressions.csv"
        parse_text(expressions, Path(f"data/short_text/{name}.csv"), params.short_text)
        write_text_metrics(name, params.short_text.mode)
