"""The workflow runs where the video tool is deleted, or its import is blocked."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from fixtures import fork_server
from fixtures.dataset_fixtures import make_a2d
from fixtures.project_commands import call
from fixtures.repository import default_params, recipe_text
from fixtures.tiny_training import BASES, MODEL, ROOT, changed
from project import clone

from losh.checks.models import checks_of
from losh.core.configuration import check_params
from losh.core.reuse.dvc_files import STAGES
from losh.core.runtime.files import write_json

pytestmark = pytest.mark.integration

RUN = """
import runpy, sys
from unittest.mock import patch

sys.modules["losh.video_tool"] = None  # every import of the package or of its modules now fails
for script, *arguments in (line.split("|") for line in sys.argv[1:]):
    sys.argv = [script, *arguments]
    with patch("losh.core.stage.startup.prepare_process"):
        runpy.run_path(script, run_name="__main__")
"""
BRIEF = {"train.epochs": 1, "train.steps_per_epoch": 1, "train.validation_fraction": 0.3}


def run_stages(raw, names=STAGES):
    """Run the stages' scripts in one new process, in the working folder."""
    Path("params.yaml").write_text(yaml.safe_dump(raw))
    commands = []
    for name in names:
        script, is_single = ROOT / f"stages/{name}.py", ("check", "train_data", "train", "report")
        commands += [script] if name in is_single else [f"{script}|{d}" for d in raw["datasets"]]
    variables = os.environ | {"LOSH_WORKERS": "0", "PYTHONPATH": str(ROOT / "src")}
    command = [fork_server.python(), "-c", RUN, *commands]
    return subprocess.run(command, env=variables, capture_output=True, text=True)


def tiny_default():
    raw = changed(yaml.safe_load(default_params()), **BRIEF)
    for dataset in raw["datasets"].values():
        dataset |= {"train_videos": 3, "test_videos": 1}
    return raw


def tiny_published():
    """Return losh_a2d_sentences with small networks that need no download, on a fixture."""
    source = make_a2d(Path("source").absolute(), train=3, test=1, missing=0)
    return changed(
        yaml.safe_load(recipe_text("losh_a2d_sentences")),
        **BRIEF,
        **{f"model.{key}": value for key, value in MODEL.items()},
        **{f"mttr.{key}": value for key, value in BASES["mttr"].items()},
        datasets={"a2d_sentences": {"kind": "a2d_sentences", "source": str(source)}},
        model__backbone__name="video_swin",
        model__text_encoder="embedded",
        frames__window=4,
        flow__model="raft_small",
        flow__checkpoint="embedded",
        flow__short_side=64,
        flow__iterations=2,
        train__short_side=48,
        train__batch_size=3,
        train__milestones=[],
        train__precision="fp32",  # fp16 would drop the one step
    )


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_the_default_and_the_commands_work_where_the_tool_is_deleted(tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    shutil.rmtree(root / "src/losh/video_tool")
    monkeypatch.setenv("PYTHONPATH", str(root / "src"))
    (root / "params.yaml").write_text(yaml.safe_dump(raw := tiny_default()))
    call(root, "dvc", "exp", "run", "-n", "bare")
    assert json.loads((root / "metrics/train.json").read_text())["loss"]["consistency"] > 0
    assert (root / "metrics/report/index.html").is_file()
    assert "bare" in call(root, "losh", "compare")
    assert "No such command" in call(root, "losh", "predict", fails=True)
    assert "step 1: loss" in call(root, sys.executable, "examples/plain_training.py", "1")

    # The tool's parameters cost this model nothing.
    (root / "params.yaml").write_text(yaml.safe_dump(changed(raw, zero_shot__threshold=0.4)))
    summary = call(root, "losh", "summary", "--brief")
    assert "after training" in summary and "zero_shot" not in summary
    assert call(root, "dvc", "repro").count("Running stage") == 1  # check


def test_a_published_recipe_runs_without_the_tool():
    done = run_stages(raw := tiny_published())
    assert done.returncode == 0, done.stdout + done.stderr
    assert json.loads(Path("metrics/train.json").read_text())["loss"]["consistency"] > 0
    for name in raw["datasets"]:
        assert json.loads(Path(f"metrics/eval/{name}.json").read_text())["samples"] > 0
    assert Path("metrics/report/index.html").is_file()


def test_a_zero_shot_model_needs_the_tool():
    raw = changed(tiny_default(), train__start_from="losh_sam2", train__epochs=0)
    done = run_stages(raw, ["find_candidates"])
    assert done.returncode and "losh.video_tool" in done.stderr


def test_the_tools_parameters_must_be_those_that_check_wrote(monkeypatch):
    raw = changed(tiny_default(), train__start_from="losh_sam2", train__epochs=0)
    write_json(Path("data/inputs/evaluate.json"), checks_of(check_params(raw)).inputs("evaluate"))
    monkeypatch.setenv("DVC_STAGE", "evaluate@moving_shapes")
    assert "index.json" in run_stages(raw, ["evaluate"]).stderr  # it gets as far as the data
    done = run_stages(changed(raw, zero_shot__threshold=0.4), ["evaluate"])
    assert done.returncode == 1 and "zero_shot changed after the stage check" in done.stderr
