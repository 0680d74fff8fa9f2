"""A training can be watched: DVCLive's files while it runs, and a line per epoch."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from fixtures.launched_training import stopped_at
from fixtures.tiny_training import ROOT, tiny_params

from losh.train import monitor, training
from losh.train.curves import write_curves, write_step_curves
from losh.train.monitor import Monitor

WATCHED_TRAINING = """
import contextlib, io, pathlib, subprocess
from losh.train.monitor import Monitor

with contextlib.redirect_stdout(printed := io.StringIO()):
    Monitor(9, [{"step": 1, "loss/total": 0.123456}], pathlib.Path("metrics/live"))
subprocess.run(printed.getvalue().partition("curves: ")[2], shell=True, check=True, cwd="/")
"""


def curve(live, name):
    rows = (live / f"plots/metrics/{name}.tsv").read_text().splitlines()[1:]
    return [(int(step), float(value)) for step, value in map(str.split, rows)]


def test_points_hold_means_speed_and_time_left(tmp_path, monkeypatch):
    watch, now = Monitor(300, [], tmp_path), [0.0]
    monkeypatch.setattr(monitor.time, "monotonic", lambda: now[0])
    for step, seconds in enumerate([100, 2, 2, 7, 7, 7], 1):
        now[0] += seconds
        watch.add_losses({"total": step, "dice_0": 9.0})
        if watch.is_due(step):
            watch.log_step(step, {"rate/main": 0.1})
    assert curve(tmp_path, "loss/total") == [(1, 1.0), (3, 2.5), (6, 5.0)]
    assert curve(tmp_path, "speed/seconds_per_step") == [(3, 2.0), (6, 7.0)]
    assert curve(tmp_path, "speed/hours_left")[-1] == (6, pytest.approx(294 * 5 / 3600))
    assert not list(tmp_path.rglob("dice_0*"))
    assert (
        watch.log_epoch(6, {"loss/total": 3.5}) == "loss.total 3.500, 5.00 s a step, 0:24:30 left"
    )


@pytest.mark.integration
def test_a_resumed_training_has_whole_curves_and_a_line_per_epoch(
    tiny_data, tmp_path, monkeypatch, capsys
):
    params = tiny_params(train__epochs=2, train__steps_per_epoch=3, train__validation_fraction=0.0)
    places = tmp_path / "model", tmp_path / "metrics", tiny_data, tmp_path / "scratch"
    live = tmp_path / "metrics/live"
    with stopped_at(4):
        training.train(params, *places)
    so_far = curve(live, "loss/total")
    assert [step for step, _ in so_far] == [1, 2, 3, 4] and curve(live, "speed/hours_left")
    assert not (tmp_path / "metrics/train").exists(), "`dvc checkout` would refuse to go on"
    shutil.rmtree(live)  # as with an experiment's copy of the repository
    summary = training.train(params, *places)
    whole = curve(live, "loss/total")
    assert whole[:4] == so_far and [step for step, _ in curve(live, "rate/main")] == [*range(1, 7)]
    assert sum(x for _, x in whole[3:]) / 3 == pytest.approx(summary["loss"]["total"], abs=1e-3)
    lines = re.findall(r"^epoch (\d): loss.total .* left$", capsys.readouterr().out, re.M)
    assert lines == ["1", "2"]


def test_every_curve_of_dvc_yaml_is_written_also_without_its_loss(tmp_path):
    plots = str(yaml.safe_load((ROOT / "dvc.yaml").read_text())["plots"])
    write_curves([{"loss/total": 1.0}], tmp_path)
    write_step_curves([{"step": 1, "count": 1, "loss/total": 1.0}], tmp_path)
    named = re.findall(r"metrics/train/(\S+\.tsv)", plots)
    assert len(named) > 2 and [name for name in named if not (tmp_path / name).is_file()] == []


@pytest.mark.integration
def test_dvc_draws_them_and_misses_them_in_no_commit(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    plots = yaml.safe_load((ROOT / "dvc.yaml").read_text())["plots"]
    Path("dvc.yaml").write_text(yaml.safe_dump({"plots": [x for x in plots if "live" in str(x)]}))
    for name in (".gitignore", "metrics/live/plots/.dvcignore"):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, name)
    commit = "git -c user.name=x -c user.email=x@example.com commit -qm start"
    subprocess.run(f"git init -q && dvc init -q && git add -A && {commit}", shell=True, check=True)
    Monitor(9, [{"step": 1, "loss/total": 0.5, "speed/hours_left": 2.0}], Path("metrics/live"))
    shown = json.loads(
        subprocess.check_output(["dvc", "plots", "diff", "HEAD", "workspace", "--json"])
    )
    assert "errors" not in shown
    assert sorted(Path(name).stem for name in shown["data"]) == ["hours_left", "total"]
    assert not subprocess.check_output(["git", "status", "--porcelain"])


@pytest.mark.integration
def test_a_temporary_copy_prints_the_command_that_draws_its_curves(tmp_path, monkeypatch, capsys):
    stage = {"cmd": f"{sys.executable} train.py", "always_changed": True}
    plots = [
        x for x in yaml.safe_load((ROOT / "dvc.yaml").read_text())["plots"] if "live" in str(x)
    ]
    (tmp_path / "dvc.yaml").write_text(yaml.safe_dump({"plots": plots, "stages": {"train": stage}}))
    (tmp_path / "train.py").write_text(WATCHED_TRAINING)
    shutil.copy(ROOT / ".gitignore", tmp_path)
    user = "git config user.name x && git config user.email x@example.com"
    start = f"git init -q && {user} && dvc init -q && git add -A && git commit -qm start"
    subprocess.run(f"{start} && dvc exp run --temp", shell=True, check=True, cwd=tmp_path)
    assert "0.123456" in (tmp_path / "dvc_plots/index.html").read_text()
    monkeypatch.chdir(tmp_path)
    Monitor(9, [], Path("metrics/live"))
    assert not capsys.readouterr().out
