"""All stages of the default and of a published recipe run with the video tool's import blocked."""

import json
import os
import subprocess
from pathlib import Path

import pytest
import yaml
from fixtures import fork_server
from fixtures.dataset_fixtures import make_a2d
from fixtures.repository import default_params, recipe_text
from fixtures.tiny_training import BASES, MODEL, ROOT, changed

from losh.core.reuse.dvc_files import STAGES

pytestmark = pytest.mark.integration

RUN = """
import runpy, sys
from unittest.mock import patch

sys.modules["losh.video_tool"] = None  # every import of the package or of its modules now fails
for script, *arguments in (line.split("|") for line in sys.argv[1:]):
    sys.argv = [script, *arguments]
    with patch("losh.core.runtime.startup.prepare_process"):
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
    )


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("recipe", [tiny_default, tiny_published])
def test_the_workflow_runs_without_the_tool(recipe):
    done = run_stages(raw := recipe())
    assert done.returncode == 0, done.stdout + done.stderr
    assert json.loads(Path("metrics/train.json").read_text())["loss"]["consistency"] > 0
    for name in raw["datasets"]:
        assert json.loads(Path(f"metrics/eval/{name}.json").read_text())["samples"] > 0
    assert Path("metrics/report/index.html").is_file()


def test_a_zero_shot_model_needs_the_tool():
    raw = changed(tiny_default(), train__start_from="losh_sam2", train__epochs=0)
    done = run_stages(raw, ["find_candidates"])
    assert done.returncode and "losh.video_tool" in done.stderr
