"""scripts/benchmark.py compares two checkouts, and scripts/memory.py estimates a recipe's step."""

import re
import runpy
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


@pytest.mark.parametrize(
    ("recipe", "shape"),
    [
        ("losh_a2d_sentences", (1, 10, 320, 568, 1, 1)),
        ("losh_refer_youtube_vos", (1, 12, 360, 640, 1, 12)),
    ],
)
def test_a_recipe_is_annotated_as_its_dataset(recipe, shape):
    script = runpy.run_path(str(ROOT / "scripts/benchmark.py"))
    case = script["Case"]("", True, recipe, 1, [], str(ROOT))
    assert script["shape_of"](case, script["read_params"](case)) == shape


def test_the_estimate_falls_with_bf16_and_with_checkpointing():
    code = (
        "import memory; memory.sys.path += ['../src', '../tests']; memory.imitate_cuda(); "
        "print(*(memory.estimate('moving_shapes', x)[1] for x in memory.ON_GPU.values()))"
    )
    said = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT / "scripts", text=True)
    fp32, bf16, checkpointed = map(float, said.split())
    assert 0 < checkpointed < bf16 < fp32 < 2 * bf16
