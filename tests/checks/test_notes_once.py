"""A run says nothing of a shipped recipe's own settings, and no stage repeats another's note."""

import json
import shutil
from pathlib import Path

import pytest
from fixtures.commits import commit, repository
from fixtures.repository import ROOT, default_params
from fixtures.tiny_training import tiny_params

from losh.checks.building import _build_model
from losh.checks.check import _note_changes
from losh.core import configuration
from losh.core.configuration import check_params, print_notes
from losh.core.dotted import with_values
from losh.core.recipes import recipe_files, recipe_values
from losh.train import building
from losh.train.clip_training import ClipTraining


@pytest.fixture
def notes(tmp_path, monkeypatch, capsys):
    """Give what the stage check notes of uncommitted values; the default is committed."""
    monkeypatch.chdir(root := repository(tmp_path))
    shutil.copytree(ROOT / "recipes", "recipes")
    Path("params.yaml").write_text(default_params())
    commit(root, "Start")

    def of(values):
        Path("params.yaml").write_text(json.dumps(values))
        print_notes(params := check_params(values))
        _note_changes(params)
        return capsys.readouterr().out

    return of


@pytest.mark.parametrize("name", ["my_videos", "my_clips_dinov2", "losh_a2d_sentences"])
def test_a_shipped_recipe_gets_no_note_but_a_change_of_it_does(name, notes):
    values = recipe_values(name)
    assert notes(values) == ""
    (line,) = notes(with_values(values, {"referformer.dropout": 0.33})).splitlines()
    assert "no effect of referformer.dropout here" in line


def test_a_users_recipe_gets_a_note_on_its_own_keys(notes):
    Path("recipes/mine.yaml").write_text("base: my_videos\nreferformer: {dropout: 0.33}\n")
    assert "mine" in recipe_files()
    assert "no effect of referformer.dropout here" in notes(recipe_values("mine"))


@pytest.mark.parametrize(("stage", "count"), [(None, 1), ("check", 1), ("evaluate@d", 0)])
def test_only_the_first_stage_notes_an_earlier_format(stage, count, monkeypatch, capsys):
    if stage:
        monkeypatch.setenv("DVC_STAGE", stage)
    configuration.load_params(ROOT / "tests/fixtures/releases/format_2/params.yaml")
    assert capsys.readouterr().err.count("earlier format") == count


def test_check_and_train_share_the_lines_on_the_start(tiny_data, monkeypatch):
    lines = ["train: starts from a file", "warning: frozen at random weights"]
    monkeypatch.setattr(building, "prepare_network", lambda *_: [*lines])
    params = tiny_params()
    assert ClipTraining(params, tiny_data).notes[-2:] == lines, "without DVC"
    monkeypatch.setenv("DVC_STAGE", "train")
    said = [*_build_model(params), *ClipTraining(params, tiny_data).notes]
    assert [said.count(line) for line in lines] == [1, 1]
