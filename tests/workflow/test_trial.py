"""A trial takes a recipe through the stages on a few videos, and estimates the whole run."""

import json
import os
import runpy
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest
import yaml
from dvc.env import DVC_EXP_BASELINE_REV
from fixtures.dataset_fixtures import make_a2d, make_refer_youtube_vos
from fixtures.fake_estimator import FakeEstimator
from fixtures.tiny_training import ROOT, TINY_SHAPES, tiny_raw

from losh.commands.summary import print_summary
from losh.core.configuration import check_params, print_notes, read_yaml
from losh.core.params import PublishedParams
from losh.core.recipes import use_recipe
from losh.core.reuse import loaded_files
from losh.core.runtime import timing
from losh.core.runtime.files import write_json
from losh.core.runtime.progress import Progress
from losh.core.stage import entry
from losh.data.clips.samples import read_expressions
from losh.data.download import download
from losh.data.download.trial import Trial
from losh.data.flow import compute
from losh.report.estimate import estimate
from losh.train.monitor import Monitor


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_params(raw):
    Path("params.yaml").write_text(yaml.safe_dump(raw))


def run(*names, dataset="a2d"):
    for name in names:
        of_all = name in ("check", "train_data", "train", "report")
        command = [str(ROOT / "stages" / f"{name}.py"), *[dataset] * (not of_all)]
        with (
            patch.object(sys, "argv", command),
            patch.object(sys, "path", [*sys.path]),
            patch.dict(os.environ),
            # As in a process of its own, a stage is not charged with what earlier ones read.
            patch("losh.core.stage.startup.prepare_process", loaded_files._seen.clear),
        ):
            runpy.run_path(command[0], run_name="__main__")


def test_a_trial_trains_briefly_and_without_a_pretraining_that_is_yet_to_run(capsys):
    use_recipe("losh_referformer_refer_youtube_vos", ROOT / "recipes")
    whole = read_yaml(Path("params.yaml"))
    write_params(raw := whole | {"trial": 5})
    params, start = check_params(raw), Path(whole["train"]["start_from"])
    assert (params.train.epochs, params.train.steps_per_epoch) == (1, 5)
    assert params.train.start_from is None and params.train.batch_size == 8
    print_notes(params)
    assert f"without {start}" in capsys.readouterr().out
    start.parent.mkdir()
    start.touch()
    assert check_params(raw).train.start_from == str(start)


def test_a_trial_that_was_left_in_params_yaml_is_not_taken_for_the_whole_run(monkeypatch, capsys):
    write_params(tiny_raw({"tiny": TINY_SHAPES}, trial=3))
    monkeypatch.delenv(DVC_EXP_BASELINE_REV, raising=False)
    ran = []
    with pytest.raises(SystemExit), entry.running_stage() as params:
        ran.append(params)
    assert not ran and "trial is set" in capsys.readouterr().err
    monkeypatch.setenv(DVC_EXP_BASELINE_REV, "0")
    with entry.running_stage() as params:
        ran.append(params)
    assert ran


def test_items_are_timed_without_the_start_and_without_inner_bars(tmp_path, monkeypatch):
    now = [0.0]
    monkeypatch.setattr(timing.time, "monotonic", lambda: now[0])
    monkeypatch.setattr(sys, "argv", ["stages/evaluate.py", "d"])
    with entry.recorded(tmp_path):
        for split in ("val", "test"):
            with Progress(desc=f"evaluate {split}", total=12, mininterval=0, miniters=1) as bar:
                now[0] += 50  # loading the model
                for count in (1, 4, 4):  # a batch of 4 takes 8 s, and its first item is shown
                    list(Progress(range(2), "find objects", mininterval=0))
                    now[0] += 8
                    bar.update(count)
                bar.update(3)
    record = timing.read_records(tmp_path)["evaluate@d"]
    assert (record.seconds, record.item_seconds) == (148, 48)


def test_the_estimate_counts_start_up_once_and_scales_the_items(tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "2")
    source = make_refer_youtube_vos(tmp_path / "source", train=9, valid=6)
    given = PublishedParams(kind="refer_youtube_vos", source=str(source))
    dataset = download("d", given, Path("data/raw/d"), trial=Trial(3, 15))
    table = read_expressions(Path("data/raw/d/expressions.csv"))
    assert table.groupby("split")["video"].nunique().to_dict() == {"train": 4, "valid": 3}
    assert not dataset["complete"]
    write_json(Path("metrics/train.json"), {"steps": 3})
    watch, clock = Monitor(3, [], Path("metrics/live")), iter([50.0, 52.0, 54.0])
    with monkeypatch.context() as patch:
        patch.setattr("losh.train.monitor.time", SimpleNamespace(monotonic=clock.__next__))
        for step in (1, 2, 3):
            watch.log_step(step, {})
    changes = {"train__datasets": ["d"], "train__epochs": 10, "train__validation_fraction": 0.0}
    whole = check_params(tiny_raw({"d": given.model_dump()}, **changes))
    names = "download@d", "extract_frames@d", "compute_flow@d", "train", "evaluate@d", "evaluate@x"
    records = {name: timing.StageRecord(name, 16.0, 1, 1, 4, "GPU", 6.0) for name in names}
    times = estimate(whole, records)["whole"].to_dict()
    frames = 28 - 4 * ("train000001" in set(table["video"]))  # it has 3 frames, the others 7
    assert times == pytest.approx(
        {
            "download@d": 16,
            "extract_frames@d": 10 + 6 * (59 + 42) / (frames + 21) / 2,
            "compute_flow@d": 10 + 6 * 59 / frames / 4,
            "train": 10 + 2 * 10 * 17,  # 17 windows of 4 frames, 4 sentences each, 4 in a batch
            "evaluate@d": 10 + 6 * 2,
        }
    )


@pytest.mark.integration
def test_a_trial_marks_its_scores_and_leaves_the_whole_runs_work(tmp_path, monkeypatch, capsys):
    source = make_a2d(tmp_path / "source", train=5, test=4, missing=0)
    datasets = {"a2d": {"kind": "a2d_sentences", "source": str(source)}}
    raw = tiny_raw(datasets, train__datasets=["a2d"], train__validation_fraction=0.0)
    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setenv("LOSH_PROCESSES", "1")
    monkeypatch.setattr(compute, "_new_estimator", lambda *_: FakeEstimator())
    prepare = "check", "download", "extract_frames", "compute_flow"
    write_params(raw)
    run(*prepare)

    def items():
        return {path: path.stat().st_mtime_ns for path in Path("scratch").glob("*_f*/a2d/*")}

    before = items()
    assert len(before) == 2 * (9 + 5)
    write_params(raw | {"trial": 3})
    monkeypatch.setenv(DVC_EXP_BASELINE_REV, "0")
    run(*prepare, "parse_text", "train_data", "train", "evaluate", "report")
    assert items() == before and not Path("scratch/train").exists()
    printed = capsys.readouterr().out
    assert "3 of 21 steps" in printed and "6 of 9 videos" in printed and "18 of 24 masks" in printed
    mark = json.loads(Path("metrics/eval/a2d.json").read_text())["subset"]
    assert json.loads(Path("metrics/main/a2d.json").read_text())["main"]["a2d"]["subset"] == mark
    print_summary()
    assert mark in capsys.readouterr().out and mark in Path("metrics/report/index.html").read_text()
    inputs = Path("data/inputs/train.json").read_text()
    run("check")
    assert Path("data/inputs/train.json").read_text() != inputs, "DVC must time train again"
    assert not entry.TRIAL.exists()
