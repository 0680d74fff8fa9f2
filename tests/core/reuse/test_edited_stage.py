"""A stage fails if what DVC records of it was edited while it ran."""

import shutil
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml
from fixtures.repository import WHOLE_PARAMS
from fixtures.tiny_training import ROOT, shipped

from losh.core.reuse import loaded_files, watching
from losh.core.runtime.timing import read_records
from losh.core.stage import entry


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copy(ROOT / "dvc.yaml", "dvc.yaml")
    shutil.copy(WHOLE_PARAMS, "params.yaml")
    Path("stages").mkdir()

    def run_and_write(command, file, text):
        monkeypatch.setattr(sys, "argv", command.split())
        with entry.running_stage():
            Path(file).write_text(text)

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
    assert "train" in read_records()


def test_a_comment_may_be_added_while_it_runs(run):
    Path("stages/train.py").write_text("rate = 1\n")
    run("train.py", "stages/train.py", "rate = (1)  # as published\n")
    assert "train" in read_records()


def test_the_failure_names_the_file_and_does_not_offer_the_finished_training(run, capsys):
    with pytest.raises(SystemExit, match="1"):
        run("train.py", "stages/train.py", "rate = 2")
    said = capsys.readouterr().err
    assert "stages/train.py" in said and "Undo" in said and "LOSH_RESUME" not in said


def test_an_edit_of_the_drawing_runs_the_stage_again_without_training(run, monkeypatch):
    Path("stages/train.py").write_text("import losh.train.curves")
    (curves := Path("src/losh/train/curves.py")).parent.mkdir(parents=True)
    curves.write_text("dpi = 90")
    monkeypatch.setenv("LOSH_REUSE", "0")
    monkeypatch.setattr("os.execve", again := Mock())
    run("train.py", curves, "dpi = 300")
    _, command, environment = again.call_args.args
    assert command[1:] == ["train.py"] and environment["LOSH_REUSE"] == "1"


def test_a_library_that_is_upgraded_meanwhile_fails_the_stage(run, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["train.py"])
    with pytest.raises(SystemExit, match="1"), entry.running_stage():
        monkeypatch.setattr("importlib.metadata.version", lambda name: "99")
    assert "numpy" in capsys.readouterr().err


def test_a_file_that_is_listed_for_each_dataset_is_no_old_data_for_another(run, monkeypatch):
    values = shipped()
    values["datasets"]["other"] = values["datasets"]["moving_shapes"]
    Path("params.yaml").write_text(yaml.safe_dump(values))
    (table := Path("data/tables/other.txt")).parent.mkdir(parents=True)
    table.write_text("1")
    loaded_files.listen()
    monkeypatch.setattr(sys, "argv", ["parse_text.py", "other"])
    with entry.running_stage():
        table.read_text()
    loaded_files.listen()
    monkeypatch.setattr(watching, "outdated_makers", lambda files: ["table@other"] * bool(files))
    run("parse_text.py moving_shapes", "out.txt", "")  # by hand, DVC records nothing
    monkeypatch.setenv("DVC_STAGE", "parse_text@moving_shapes")
    with pytest.raises(SystemExit, match="1"):
        run("parse_text.py moving_shapes", "out.txt", "")
    graph = yaml.safe_load(Path("dvc.yaml").read_text())
    graph["stages"]["parse_text"]["do"]["deps"].append("data/tables/${key}.txt")
    Path("dvc.yaml").write_text(yaml.safe_dump(graph))
    run("parse_text.py moving_shapes", "out.txt", "")
