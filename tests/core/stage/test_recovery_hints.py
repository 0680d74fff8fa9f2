"""A stage's error names what DVC has changed, and nothing else."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from fixtures.tiny_training import shipped

from losh.core.stage import entry
from losh.errors import UserError

UNDO = "`git checkout params.yaml`"


@pytest.fixture
def refused(tmp_path, monkeypatch, capsys):
    """Give the message of a stage that fails after `-S` has written some values."""
    monkeypatch.chdir(tmp_path)
    Path("params.yaml").write_text(yaml.safe_dump(shipped()))
    subprocess.run("git init -q && git add params.yaml", shell=True, check=True)
    Path("dvc.lock").write_text("stages:\n  check:\n    cmd: a\n  evaluate@a:\n    cmd: b\n")

    def run(command, fault="a fault", **changes):
        def work(_):
            raise UserError(fault)

        Path("params.yaml").write_text(yaml.safe_dump(shipped(**changes)))
        monkeypatch.setattr(sys, "argv", command.split())
        with pytest.raises(SystemExit, match="1"), entry.running_stage() as params:
            work(params)
        [line] = capsys.readouterr().err.splitlines()
        return line

    return run


def test_a_refused_value_is_said_to_stay(refused):
    said = refused("check.py", train__batch_size=0)
    assert f"train.batch_size (was {shipped()['train']['batch_size']}) stays" in said
    assert f"undo it with {UNDO}" in said and "dvc checkout" not in said


def test_of_several_changes_the_refused_one_is_named_and_all_are_counted(refused):
    changes = {"train__start_from": "gone.pth", "train__seed": 77}
    said = refused("check.py", "there is no file gone.pth.", **changes)
    assert "train.start_from (was" in said and "train.seed" not in said and "all 2 " in said


def test_a_fault_of_something_else_blames_no_parameter(refused):
    assert refused("check.py", train__seed=77) == "error: a fault"


@pytest.mark.parametrize(("dataset", "had_outputs"), [("a", True), ("b", False)])
def test_outputs_are_mentioned_if_some_were_removed(dataset, had_outputs, refused):
    assert ("`dvc checkout`" in refused(f"evaluate.py {dataset}")) == had_outputs


def test_an_experiments_copy_has_nothing_to_undo(refused, monkeypatch):
    copy = Path(".dvc/tmp/exps/tmp1")
    shutil.copytree(".", copy, ignore=shutil.ignore_patterns(".dvc"))
    monkeypatch.chdir(copy)
    assert "checkout" not in refused("evaluate.py a", train__batch_size=0)
