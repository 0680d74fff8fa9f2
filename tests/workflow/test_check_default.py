"""CI's choice whether to train the default: real DVC, in a clone of a workflow of two stages."""

import runpy
import subprocess
from pathlib import Path

import pytest
from dvc.repo import Repo
from project import ROOT

from losh.errors import UserError

pytestmark = pytest.mark.integration

SCRIPT = runpy.run_path(str(ROOT / "scripts/check_default.py"))
FILES = {
    "dvc.yaml": """
stages:
  train:
    cmd: mkdir -p data && cp src/code data/model
    deps: [src]
    params: [seed]
    outs: [data/model]
  evaluate:
    cmd: mkdir -p metrics/eval && cp data/model metrics/eval/moving_shapes.json
    deps: [data/model]
    metrics: [metrics/eval/moving_shapes.json: {cache: false}]
""",
    "params.yaml": "seed: 0\nunused: 0\n",
    "src/code": '{"mean_iou": 0.7}',
    ".gitignore": "/data\n",
    "Makefile": "run:\n\ttouch ran && cp src/code metrics/eval/moving_shapes.json\n",
}


def edit(name, old, new):
    Path(name).write_text(Path(name).read_text().replace(old, new))


@pytest.fixture(autouse=True)
def fresh_clone(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("src").mkdir()
    for name, text in FILES.items():
        Path(name).write_text(text)
    subprocess.run(["git", "init", "-q"], check=True)
    with Repo.init() as repo:
        repo.reproduce()
    subprocess.run("git add -A && git clean -qfdx", shell=True, check=True)


def test_a_current_lock_trains_only_on_request():
    edit("params.yaml", "unused: 0", "unused: 1")
    SCRIPT["check_default"](train=False)
    assert not any(Path(name).exists() for name in ("ran", "data", ".dvc/cache/files"))
    SCRIPT["check_default"](train=True)
    assert Path("ran").exists()


def test_changed_code_trains_and_a_low_score_fails():
    edit("src/code", "0.7", "0.649")
    with pytest.raises(UserError, match=r"0\.649, below 0\.65"):
        SCRIPT["check_default"](train=False)


def test_parameters_and_commands_count():
    edit("params.yaml", "seed: 0", "seed: 1")
    edit("dvc.yaml", "cp data/model", "cp -f data/model")
    assert sorted(SCRIPT["out_of_date"]()) == ["evaluate: its command", "train: params.yaml"]


def test_a_model_that_was_not_scored_counts():
    edit("src/code", "0.7", "0.75")
    with Repo() as repo:
        repo.reproduce("train")
    assert SCRIPT["out_of_date"]() == ["evaluate: data/model"]
