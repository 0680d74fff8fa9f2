"""An experiment's model is found by its name, and the workspace stays as it is."""

import re
import shlex
import subprocess
import sys
from functools import partial
from itertools import product
from pathlib import Path

import pytest
import yaml
from fixtures.ablation_lab import Lab, repository

from losh.errors import UserError
from losh.experiments.model_file import experiment_model
from losh.experiments.runs import find_run
from losh.experiments.score.models import find_candidate
from losh.video_tool.predict.settings import find_model

pytestmark = pytest.mark.integration
TRAIN = "mkdir -p data/model && echo ${train.seed} > data/model/model.safetensors"
STAGES = {
    "check": {"cmd": "true", "params": ["train"]},
    "train": {"cmd": TRAIN, "params": ["train"], "outs": ["data/model"]},
}


def trained(tmp_path, monkeypatch):
    """Work in a repository with one committed run, whose model is its seed."""
    lab = Lab(repository(tmp_path / "lab"), tmp_path)
    monkeypatch.chdir(lab.root)
    (lab.root / "dvc.yaml").write_text(yaml.safe_dump({"stages": STAGES}))
    (lab.root / "params.yaml").write_text("train: {seed: 0}\n")
    lab.run("dvc init -q")
    lab.run("dvc repro -q")
    lab.commit()
    return lab


def test_a_name_gives_that_experiments_model_or_the_reason_why_not(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert experiment_model("first") is None  # no repository
    lab = trained(tmp_path, monkeypatch)
    lab.run("dvc exp run -q --temp -n seed(1) -S train.seed=1")
    lab.run("dvc exp run -q --temp -n early -S train.seed=5 check")
    assert experiment_model("seed(1)").read_text() == "1\n"
    assert experiment_model("other") is None and experiment_model("main") is None
    with pytest.raises(UserError, match=r"ended before its training.*train\.seed changed"):
        experiment_model("early")

    lab.run("git commit -q --allow-empty -m second")
    lab.run("dvc exp run -q --temp -n seed(1) -S train.seed=2")
    assert experiment_model("seed(1)").read_text() == "2\n"  # the current commit's
    lab.run("git commit -q --allow-empty -m third")
    with pytest.raises(UserError, match="2 experiments are called") as ambiguous:
        experiment_model("seed(1)")
    commits = re.findall(r"(\w+) \(started", str(ambiguous.value))
    assert {experiment_model(one).read_text() for one in commits} == {"1\n", "2\n"}
    assert not lab.run("git status --short")
    assert (lab.root / "data/model/model.safetensors").read_text() == "0\n"

    (lab.root / "early").touch()
    assert str(find_model("early")) == "early"
    (commit,) = re.findall(r"give its commit, (\w+)", capsys.readouterr().err)
    assert lab.run(f"git for-each-ref --points-at {commit}").endswith("/early\n")

    experiment_model(commits[0]).unlink()
    with pytest.raises(UserError, match=re.escape("`dvc exp pull origin 'seed(1)'`")) as lacking:
        experiment_model(commits[0])
    (remove,) = re.findall("`(dvc exp remove .*?)`", str(lacking.value))
    lab.run(" ".join(shlex.split(remove)))
    assert experiment_model(commits[0]) is None and experiment_model(commits[1])


def test_every_command_refuses_two_meanings_and_a_commit_that_has_not_run(tmp_path, monkeypatch):
    lab = trained(tmp_path, monkeypatch)
    for name in ("tagged", "branched", "folder"):
        lab.run(f"dvc exp run -q --temp -n {name} -S train.seed={len(name) + len(set(name))}")
    lab.run("git tag tagged")
    lab.run("dvc exp branch -q branched branched")
    lab.run("git branch twice " + find_run("branched").commit)
    lab.run("git tag twice")
    (lab.root / "folder").mkdir()
    (lab.root / "params.yaml").write_text("train: {seed: 7}\n")
    lab.commit()
    lab.run("git tag unrun")
    of_score = partial(find_candidate, folder=tmp_path, here=Path())
    causes = {"tagged": "2 runs are called", "twice": "2 runs are called", "unrun": "train.seed"}
    for find, (name, cause) in product((find_run, find_model, of_score), causes.items()):
        with pytest.raises(UserError, match=cause):
            find(name)
    with pytest.raises(UserError, match="both a folder and a run"):
        of_score("folder")
    assert experiment_model("branched").read_text() == "16\n"  # the branch is the same run


def test_a_name_that_is_no_experiments_imports_no_slow_library(tmp_path):
    code = (
        "import sys; from losh.experiments.model_file import experiment_model as find; find('x');"
        "sys.exit(sorted({'dvc', 'pandas', 'pydantic', 'torch'} & {*sys.modules}) or 0)"
    )
    assert subprocess.run([sys.executable, "-c", code], cwd=tmp_path).returncode == 0
