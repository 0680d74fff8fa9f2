"""scripts/benchmark.py compares two checkouts, and tells a model file's cost."""

import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest
import torch
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.small_models import save_untrained
from safetensors.torch import load_file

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


@pytest.fixture
def cost(monkeypatch, capsys):
    """Run the script on a model file; return the cells of its row."""
    monkeypatch.syspath_prepend(ROOT / "scripts")

    def run(path, options=""):
        options += f" --repeats 1 --threads {torch.get_num_threads()}"
        monkeypatch.setattr(sys, "argv", ["", "--model", str(path), *options.split()])
        runpy.run_path(str(ROOT / "scripts/benchmark.py"), run_name="__main__")
        (row,) = (line for line in capsys.readouterr().out.splitlines() if str(path) in line)
        size, *numbers = row.strip("| ").split(" | ")[1:]
        return size, *map(float, numbers)

    return run


@pytest.mark.parametrize("base", ["mttr", "sgmg", "light"])
def test_a_model_files_cost_grows_with_its_input(base, cost, tmp_path):
    changes = save_frozen_encoders(tmp_path) if base == "light" else {"model__base": base}
    path = save_untrained(tmp_path / "model.safetensors", **changes)
    size, parameters, text, flops, _, speed = cost(path)
    stored = round(sum(x.numel() for x in load_file(path).values()) / 1e6, 3)
    assert parameters > stored if base == "light" else parameters == stored
    assert size == "4 x 48 x 85" and 0 < text < parameters and speed > 0
    assert cost(path, "--input 4 96 170")[3] > 1.2 * flops > 0


def test_a_file_without_a_network_has_no_cost(cost, capsys):
    with pytest.raises(SystemExit, match="1"):
        cost(ROOT / "src/losh/video_tool/candidates/embedded_chooser.safetensors")
    assert "holds no network" in capsys.readouterr().err


def test_fused_attention_is_counted():
    count = runpy.run_path(str(ROOT / "scripts/benchmarks/model_cost.py"))["count_flops"]
    x, layer = torch.rand(1, 10, 8), torch.nn.MultiheadAttention(8, 2, batch_first=True).eval()
    attention, projections = 2 * 2 * 10 * 10 * 8, 4 * 2 * 10 * 8 * 8
    with torch.no_grad():
        heads = [x[None]] * 3
        assert count(lambda: torch.nn.functional.scaled_dot_product_attention(*heads)) == attention
        assert count(lambda: layer(x, x, x, need_weights=False)) == attention + projections
