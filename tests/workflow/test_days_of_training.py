"""losh_a2d_sentences in two processes: a killed rank, a pull and one more epoch repeat nothing.

Frames and RAFT's weights are real where the shared data are there; else drawn and embedded.
"""

import subprocess
import sys
import time
from contextlib import suppress
from types import SimpleNamespace

import numpy as np
import psutil
import pytest
import torch
import yaml
from fixtures import dataset_fixtures
from fixtures.project_commands import call, environment
from fixtures.tiny_training import BASES, MODEL, SHARED, changed
from PIL import Image
from project import clone

DAVIS = SHARED / "refer_davis17_mini/DAVIS"
RAFT = SHARED / "weights/raft_small_real.safetensors"
SMALL = {
    **{f"model.{key}": value for key, value in MODEL.items()},
    **{f"mttr.{key}": value for key, value in BASES["mttr"].items()},
    **{"model.backbone.name": "video_swin", "model.text_encoder": "embedded"},
    **{"flow.model": "raft_small", "flow.short_side": 128, "flow.iterations": 4},
    **{"train.short_side": 64, "train.batch_size": 4, "train.epochs": 2, "train.milestones": [1]},
    **{"flow.checkpoint": str(RAFT) if RAFT.exists() else "embedded", "evaluate.pictures": 1},
    "train.precision": "fp32",  # fp16 would drop all of so few steps, and no weight would change
}
REPRO = (sys.executable, "-m", "dvc", "repro")


def real_clip(number, length):
    def read(kind):
        files = sorted((DAVIS / kind / "480p/dogs-jump").iterdir())[number * length :][:length]
        return np.stack([Image.open(file) for file in files])

    return SimpleNamespace(frames=read("JPEGImages"), objects=read("Annotations_unsupervised"))


def set_params(root, changes):
    values = changed(yaml.safe_load((root / "params.yaml").read_text()), **changes)
    (root / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))


def train_and_kill_a_rank(root):
    """Return the steps that were saved."""
    with (log := root.parent / "log").open("w") as file:
        run = psutil.Popen(
            REPRO, cwd=root, env=environment(), stdout=file, stderr=subprocess.STDOUT
        )
    while not (states := list(root.glob("scratch/train/*/state.pt"))):
        assert run.poll() is None, log.read_text()
        time.sleep(0.02)
    started, ranks = run.children(recursive=True), []
    for one in started:
        with suppress(psutil.NoSuchProcess):  # a loader worker, at the end of an epoch
            if "--multiprocessing-fork" in {*one.cmdline()} - {*one.parent().cmdline()}:
                ranks.append(one)
    assert len(ranks) == 2
    ranks[1].kill()
    assert run.wait(60) != 0
    assert all(one.status() == psutil.STATUS_ZOMBIE for one in psutil.wait_procs(started, 5)[1])
    said = log.read_text()
    assert said.count("was killed by signal 9") == 1 and "Traceback" not in said, said
    progress = torch.load(states[0], weights_only=True)["progress"]
    return 3 * progress["epoch"] + progress["step"]


def pull_harmless_edits(root):
    call(root.parent, "git", "clone", "-q", str(root), "upstream")
    upstream = root.parent / "upstream"
    for file in (*upstream.glob("src/**/*.py"), *upstream.glob("stages/*.py")):
        file.write_text(f"# A remark.\n{file.read_text()}")
    for name, old, new in (
        ("core/media/decoding.py", "Restore it, or", "Put it back, or"),
        ("train/monitor.py", " s a step", " seconds per step"),
    ):
        text = (file := upstream / "src/losh" / name).read_text()
        assert old in text
        file.write_text(text.replace(old, new))
    call(
        upstream,
        "git",
        "-c",
        "user.name=t",
        "-c",
        "user.email=t@example.invalid",
        "commit",
        "-qam.",
    )
    call(root, "git", "pull", "-q", "--ff-only", str(upstream))


@pytest.mark.slow
def test_no_flow_pair_and_no_saved_step_is_computed_twice(tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    variables = {"LOSH_PROCESSES": "2", "LOSH_WORKERS": "1", "LOSH_SAVE_EVERY": "0"}
    for name, value in (variables | {"LOSH_DEVICE": "cpu", "PYTHONPATH": root / "src"}).items():
        monkeypatch.setenv(name, str(value))
    if DAVIS.is_dir():
        monkeypatch.setattr(dataset_fixtures, "draw_clip", real_clip)
        monkeypatch.setattr(dataset_fixtures, "SIZE", (240, 432))
    dataset_fixtures.make_a2d(root / "data/sources/a2d_sentences", 2, 1, 10, short_queries=True)
    call(root, sys.executable, "-m", "losh.cli", "recipe", "losh_a2d_sentences")
    set_params(root, SMALL)

    def flow():
        return {row: row.stat().st_mtime_ns for row in root.glob("scratch/compute_flow/*/*.json")}

    def results():
        return [
            (root / n).read_bytes() for n in ("data/model/model.safetensors", "metrics/train.json")
        ]

    call(root, *REPRO, "train_data")
    saved, computed = train_and_kill_a_rank(root), flow()
    pull_harmless_edits(root)
    said = call(root, *REPRO, "train")
    assert f"resuming at step {saved} of 6" in said and "seconds per step" in said
    set_params(root, {"train.epochs": 3})
    assert "resuming at step 6 of 9" in call(root, *REPRO)
    assert len(computed) == 2 and flow() == computed
    assert "a2d_sentences" in (root / "metrics/report/index.html").read_text()
    in_parts = results()
    monkeypatch.setenv("LOSH_REUSE", "0")
    said = call(root, sys.executable, "stages/train.py")
    assert "epoch 1: loss.total" in said and results() == in_parts
