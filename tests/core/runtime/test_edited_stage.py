"""A stage fails if what DVC records of it was edited while it ran."""

import shutil
import sys
from pathlib import Path

import pytest
import yaml
from fixtures.repository import WHOLE_PARAMS
from fixtures.tiny_training import ROOT, shipped

from losh.core.runtime import stage


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stage, "ROOT", tmp_path)
    shutil.copy(ROOT / "dvc.yaml", "dvc.yaml")
    shutil.copy(WHOLE_PARAMS, "params.yaml")
    Path("stages").mkdir()

    def run_and_write(command, file, text):
        monkeypatch.setattr(sys, "argv", command.split())
        stage.run_stage(lambda _: Path(file).write_text(text))

    return run_and_write


@pytest.mark.parametrize(
    ("command", "key"),
    [
        ("train.py", "train.learning_rate"),
        ("train.py", f"{shipped()['model']['base']}.num_queries"),
        ("download.py moving_shapes", "datasets.moving_shapes.seed"),
    ],
)
def test_an_edit_of_its_parameters_fails_the_stage(command, key, run, capsys):
    with pytest.raises(SystemExit, match="1"):
        run(command, "params.yaml", yaml.safe_dump(shipped(**{key: 123})))
    assert f"{key} (was " in capsys.readouterr().err


def test_an_edit_of_its_code_fails_the_stage(run, capsys):
    with pytest.raises(SystemExit, match="1"):
        run("train.py", "stages/train.py", "edited")
    assert "the code changed" in capsys.readouterr().err


def test_comments_and_parameters_of_other_stages_may_be_edited(run):
    run("train.py", "params.yaml", yaml.safe_dump(shipped(evaluate__threshold=0.1)))
    assert "train" in stage.read_records()
