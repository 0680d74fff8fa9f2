"""CI's check of the default against its control: real DVC, on a workflow of two stages."""

import json
import runpy
import shutil
import subprocess
import sys
from contextlib import chdir
from pathlib import Path

import pytest
import yaml
from dvc.repo import Repo
from fixtures.tiny_training import tiny_raw
from project import ROOT

from losh.core.configuration import check_params
from losh.errors import UserError
from losh.experiments.references import references
from losh.train import criterion
from losh.train.training import train

pytestmark = pytest.mark.integration

SCRIPT = runpy.run_path(str(ROOT / "scripts/dev/check_default.py"))
LOSH, CONTROL, RECORDED = "src/true-1", "src/false-0", "metrics/default_ablation.csv"
FILES = {
    "dvc.yaml": """
stages:
  train:
    cmd:
      - mkdir -p data && cp src/${model.short_stream}-${train.losses.consistency} data/model
      - echo ${model.short_stream} >> $TRAININGS
    deps: [src]
    params: [seed]
    outs: [data/model]
  evaluate:
    cmd: mkdir -p metrics/eval && cp data/model metrics/eval/moving_shapes.json
    deps: [data/model]
    metrics: [metrics/eval/moving_shapes.json: {cache: false}]
""",
    "params.yaml": """
seed: 0
unused: 0
datasets: {moving_shapes: {}}
model: {short_stream: true}
train: {seed: 0, losses: {consistency: 1}, learning_rate: 1, backbone_learning_rate: 1}
""",
    LOSH: '{"mean_iou": 0.72}',
    CONTROL: '{"mean_iou": 0.6}',
    RECORDED: """base,row,seed,changes,weights,dataset,start,state,mean_iou
sgmg,base,0,,,moving_shapes,0123456,success,0.61
sgmg,base,0,train.learning_rate=1,,moving_shapes,0123456,success,0.11
sgmg,base,0,train.epochs=9,,moving_shapes,0123456,success,0.9
sgmg,base,1,,,moving_shapes,0123456,success,0.1
mttr,base,0,,,moving_shapes,0123456,success,0.1
sgmg,all,0,,,moving_shapes,0123456,success,0.7
""",
    ".gitignore": "/data\n/trainings\n",
    "Makefile": f"run:\n\ttouch ran && {sys.executable} -m dvc repro\n",
}


def edit(name, old, new):
    Path(name).write_text(Path(name).read_text().replace(old, new))


@pytest.fixture(autouse=True)
def fresh_clone(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TRAININGS", str(tmp_path / "trainings"))
    Path("src").mkdir()
    Path("metrics").mkdir()
    for role in ("AUTHOR", "COMMITTER"):
        monkeypatch.setenv(f"GIT_{role}_NAME", "t")
        monkeypatch.setenv(f"GIT_{role}_EMAIL", "t@example.invalid")
    for name, text in FILES.items():
        Path(name).write_text(text)
    subprocess.run(["git", "init", "-q"], check=True)
    with Repo.init() as repo:
        repo.reproduce()
    subprocess.run("git add -A && git commit -qm start && git clean -qfdx", shell=True, check=True)


def test_a_current_lock_trains_only_on_request():
    edit("params.yaml", "unused: 0", "unused: 1")
    SCRIPT["check_default"](train=False)
    assert not any(Path(name).exists() for name in ("ran", "data", ".dvc/cache/files"))
    SCRIPT["check_default"](train=True)
    assert Path("ran").exists()


def test_after_make_run_only_the_control_is_trained():
    subprocess.run(["make", "run"], check=True)
    Path("trainings").unlink()
    SCRIPT["check_default"](train=True)
    assert Path("trainings").read_text() == "false\n"


def test_changed_code_trains_and_a_low_score_fails():
    edit(LOSH, "0.72", "0.679")
    with pytest.raises(UserError, match=r"0\.679, below 0\.68"):
        SCRIPT["check_default"](train=False)


def test_a_control_that_catches_up_fails_and_leaves_the_workspace_alone():
    edit(CONTROL, "0.6", "0.66")
    with pytest.raises(UserError, match=r"0\.72 with LoSh and 0\.6600 without .trained now"):
        SCRIPT["check_default"](train=False)
    assert Path("params.yaml").read_text() == FILES["params.yaml"] and not references()
    assert Path("metrics/eval/moving_shapes.json").read_text() == FILES[LOSH]


@pytest.mark.parametrize(
    ("old", "new"), [("0.61", "0.66"), ("0.11", "0.66"), ("base,0,", "short,0,")]
)
def test_a_recorded_control_that_is_close_or_absent_fails(old, new):
    edit(RECORDED, old, new)
    with pytest.raises(UserError, match=r"ablation\.csv.: the gain is below 0\.1"):
        SCRIPT["check_default"](train=False)


def test_each_limit_can_fail_the_committed_default():
    scores = json.loads((ROOT / "metrics/eval/moving_shapes.json").read_text())
    trivial = scores["trivial"]["random_object_of_named_colour"]["mean_iou"]
    with chdir(ROOT):
        control = SCRIPT["recorded_control"]()
    assert trivial < SCRIPT["LOWEST"] < control + SCRIPT["LEAST_GAIN"]


def test_parameters_and_commands_count():
    edit("params.yaml", "\nseed: 0", "\nseed: 1")
    edit("dvc.yaml", "cp data/model", "cp -f data/model")
    assert sorted(SCRIPT["out_of_date"]()) == ["evaluate: its command", "train: params.yaml"]


def test_a_model_that_was_not_scored_counts():
    edit(LOSH, "0.72", "0.75")
    with Repo() as repo:
        repo.reproduce("train")
    assert SCRIPT["out_of_date"]() == ["evaluate: data/model"]


def test_a_stale_commit_trains_the_control_also_after_make_run():
    edit(CONTROL, "0.6", "0.66")
    subprocess.run("git commit -qam edit && make run", shell=True, check=True)
    with pytest.raises(UserError, match="trained now"):
        SCRIPT["check_default"](train=False)


def test_each_part_must_give_a_gradient(tiny_data, monkeypatch):
    shutil.copytree(tiny_data, "data")

    def check(**changes):
        brief = {"train__epochs": 1, "train__steps_per_epoch": 2, "train__batch_size": 2}
        brief["train__losses__intersection_form"] = "soft"  # random weights mask nothing
        raw = tiny_raw({"tiny": {"kind": "a2d_sentences"}}, **brief, **changes)
        Path("params.yaml").write_text(yaml.safe_dump(raw))
        train(check_params(raw), Path("data/model"), Path("metrics"))
        SCRIPT["check_parts"]()

    Path("dvc.yaml").unlink()
    check()
    # A loss that is logged, and reaches no weight.
    monkeypatch.setattr(criterion, "consistency_loss", lambda x, *_: 1 + 0 * x.levels[0].sum())
    with pytest.raises(UserError, match="from the intersection loss, the consistency loss, cross"):
        check(train__losses__intersection=0.0, model__cross_attention=False)
