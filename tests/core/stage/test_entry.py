"""Stages leave a record of time and memory in scratch/."""

import sys
from pathlib import Path

import pytest

from losh.core.runtime.timing import read_records, recorded


@pytest.mark.parametrize(
    ("variables", "writes"),
    [
        ({"RANK": "1", "WORLD_SIZE": "2"}, False),
        ({"RANK": "0", "WORLD_SIZE": "2"}, True),
        ({"WORLD_SIZE": "2"}, False),  # the process that launched them
    ],
)
def test_of_several_processes_the_main_one_writes(
    variables: dict[str, str], writes: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(sys, "argv", ["stages/evaluate.py", "moving_shapes"])
    with recorded(tmp_path):
        pass
    records = {name: record.processes for name, record in read_records(tmp_path).items()}
    assert records == ({"evaluate@moving_shapes": 2} if writes else {})
