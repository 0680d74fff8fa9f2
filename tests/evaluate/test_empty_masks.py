"""A model whose masks are mostly empty gets a note with their share."""

import re
import zipfile
from pathlib import Path

import pytest
from experiments.scoring import FOLDER, command, project, write_masks
from fixtures.dataset_fixtures import make_refer_youtube_vos
from fixtures.own_folder_fixture import make_squares
from fixtures.scored_datasets import OUT, score, take_dataset
from fixtures.tiny_training import store_dataset
from PIL import Image

from losh.core.params import PublishedParams

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")
    monkeypatch.setattr("losh.experiments.score.datasets.user_cache", lambda: tmp_path / "cache")


def notes(capsys):
    return re.findall(r"note: (.* are empty.*)", "".join(capsys.readouterr()))


def test_the_stage_notes_them_also_if_the_scores_are_reused(untrained, capsys, monkeypatch):
    take_dataset("a2d_sentences")
    monkeypatch.setattr("losh.evaluate.result_files.follows_check", lambda: True)
    keys = score(untrained, threshold=1e-6).keys()
    assert not notes(capsys)
    for _ in range(2):
        scores = score(untrained, threshold=1 - 1e-6, keeps=True)
        count = scores["samples"]
        assert notes(capsys) == [f"100 % of the masks of d are empty ({count} of {count})"]
    assert scores.keys() == keys


def test_a_submission_without_labels_gets_the_note(untrained, capsys, monkeypatch):
    source = make_refer_youtube_vos(Path("source").absolute(), train=0, valid=1, num_frames=3)
    monkeypatch.setenv("LOSH_D", str(source))
    given = PublishedParams(kind="refer_youtube_vos", source=str(source))
    store_dataset(Path.cwd(), Path("data"), "d", given)
    score(untrained, threshold=1e-6)
    assert not notes(capsys)
    assert score(untrained, threshold=1 - 1e-6)["samples"] == 0
    with zipfile.ZipFile(OUT / "submission.zip") as archive:
        count = len(archive.namelist())
    assert notes(capsys) == [f"100 % of the masks of d are empty ({count} of {count})"]


def test_losh_score_names_the_model_and_counts_only_masks_that_should_show_something(capsys):
    make_squares(FOLDER, "a,the square,1,test,", "bb,the square,1,test,", "ccc,a cat,none,test,")
    project()
    for name, count in ("half", 4), ("most", 5), ("gaps", 0):
        write_masks(name, ["a", "bb", "ccc"])
        files = sorted(Path(name).rglob("*.png"))
        for file in files[:count] + files[8:]:
            with Image.open(file) as image:
                Image.new("L", image.size).save(file)
    for file in files[1:7]:
        file.unlink()
    command("half", "most", "gaps", options=["--allow-missing"])
    assert notes(capsys) == ["62 % of the masks of most on d are empty (5 of 8)"]
