"""The default through DVC, as `make run` runs it, on three clips and without the hub."""

import json
import re
import sys

import pytest
import yaml
from fixtures.project_commands import call
from fixtures.repository import default_params
from fixtures.tiny_training import changed
from project import clone

BY_DVC = re.compile(r"Running stage|Stage '|> python|Updating lock|Reproducing|Ran exp|Experiment ")


@pytest.mark.quick
def test_every_stage_runs_and_the_start_is_named(tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    raw = changed(yaml.safe_load(default_params()), train__epochs=1, evaluate__pictures=1)
    raw["datasets"]["moving_shapes"] |= {"train_videos": 2, "test_videos": 1, "num_frames": 8}
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    monkeypatch.delenv("LOSH_WORKERS")  # as many as a user gets
    said = call(root, sys.executable, "-m", "dvc", "repro")
    assert "moving_shapes_pretrain" in said and "DVC cannot see" not in said
    for stage in yaml.safe_load((root / "dvc.yaml").read_text())["stages"]:
        assert f"\n{stage}: " in said, "each stage says what it did"
    loss = json.loads((root / "metrics/train.json").read_text())["loss"]
    assert loss["intersection"] > 0 and loss["consistency"] > 0
    assert "encoder_reference" not in loss, "a loss that is off has no value"
    assert json.loads((root / "metrics/eval/moving_shapes.json").read_text())["mean_iou"] > 0.1
    page = (root / "metrics/report/index.html").read_text()
    assert "warp_error_on_objects" in page and "fits_several_objects" in page
    said = call(root, sys.executable, "-m", "dvc", "exp", "run", "-S", "evaluate.epoch=last")
    ours = [line for line in said.splitlines() if line and not BY_DVC.match(line)]
    assert "Running stage 'train'" not in said and len(ours) <= 8, ours
    assert said.count("the last epoch") == 1, "a mark is printed once"
    assert next(line for line in ours if "mean_iou" in line).startswith("moving_shapes test: ")
    words = "predict", "examples/shapes.mp4", "a red star", "--end", "4", "--masks", "masks"
    call(root, sys.executable, "-m", "losh.cli", *words, "--model", "data/model/model.safetensors")
    assert len([*(root / "masks").rglob("*.png")]) == 4
