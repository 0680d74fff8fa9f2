"""scripts/benchmark.py runs, and compares two checkouts."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[1]


def test_two_checkouts_take_turns(tmp_path: Path) -> None:
    """Another path to the same code stands for another checkout."""
    for name in ("src", "tests", "recipes"):
        (tmp_path / name).symlink_to(ROOT / name)
    options = "--sizes tiny --bases mttr --threads 1 --repeats 1 --losh-only --other"
    command = [sys.executable, ROOT / "scripts/benchmark.py", *options.split(), tmp_path]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True)
    rows = re.findall(r"^\| (tiny: .+?) \| 1 \| ([\d.]+) \| ([\d.]+) \|", done.stdout, re.M)
    names = ["tiny: mttr with LoSh", "tiny: mttr with LoSh, other", "tiny: mttr with LoSh / other"]
    assert [name for name, *_ in rows] == names
    assert all(float(number) > 0 for _, *numbers in rows for number in numbers)
