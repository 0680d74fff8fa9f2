"""A project's file that may not be read is named, and neither replaced nor called missing."""

import shutil
from pathlib import Path

import pytest
from fixtures.permissions import closed
from fixtures.repository import ROOT, default_params
from fixtures.tiny_training import shipped

from losh.checks.named_files import named_files, require_file
from losh.cli import main
from losh.core.configuration import check_params


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(ROOT / "recipes", "recipes")
    Path("params.yaml").write_text(default_params())
    Path("dvc.yaml").touch()
    for folder in ("data/raw/moving_shapes", "scratch/train/a"):
        Path(folder).mkdir(parents=True)
    shutil.copy("recipes/moving_shapes_losh.yaml", "recipes/mine.yaml")


@pytest.mark.parametrize(
    ("words", "path", "way"),
    [
        ("recipe mine", "recipes", "mode 0"),
        ("recipe mine", "recipes", "mode 644"),
        ("recipe mine", "recipes/mine.yaml", "link"),
        ("recipe mine", "params.yaml", "link"),
        ("recipe", "recipes/published", "mode 0"),
        ("upgrade", "data", "link"),
        ("upgrade", "data/raw", "mode 0"),
        ("upgrade", "scratch/train/a", "mode 0"),
        ("disk", "scratch/train", "mode 0"),
    ],
)
def test_a_command_names_it(words, path, way, capsys):
    with closed(path, way), pytest.raises(SystemExit, match="1"):
        main(words.split())
    (line,) = capsys.readouterr().err.splitlines()
    assert path in line and "Permission denied" in line


@pytest.mark.parametrize("key", ["train__start_from", "model__text_encoder"])
def test_a_file_that_a_parameter_names_is_not_called_missing(key, tmp_path):
    Path("weights/mine").mkdir(parents=True)
    with closed("weights"), pytest.raises(PermissionError, match="weights/mine"):
        for named in named_files(check_params(shipped(**{key: f"{tmp_path}/weights/mine"}))):
            require_file(named, Path("data/model"))


def test_a_recipe_does_not_need_the_others(capsys):
    Path("params.yaml").write_text(before := default_params() + "# mine\n")
    with closed("recipes/development"), closed("recipes/my_videos.yaml", "link"):
        main(["recipe", "mine"])
    assert Path("params.previous.yaml").read_text() == before
