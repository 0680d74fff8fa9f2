"""Without a training, only what is scored is demanded, unpacked and stored."""

import shutil
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import MAKERS
from fixtures.own_folder_fixture import make_own_folder
from fixtures.tiny_training import TINY_FRAMES, shipped

from losh.checks.check import watch_sources
from losh.core.configuration import check_params
from losh.data.download import download
from losh.data.download.scope import needed_scope
from losh.data.frames import extract_frames
from losh.errors import UserError

SOURCE, RAW, FRAMES = (Path("data", folder, "mine") for folder in ("sources", "raw", "frames"))
WATCHED = Path("data/inputs/sources/mine.json")


@pytest.fixture(autouse=True)
def empty_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def params_of(kind, epochs, **others):
    datasets = {"mine": {"kind": kind}, **others}
    start = {"train__start_from": "embedded", "train__epochs": epochs}
    return check_params(shipped(datasets=datasets, train__datasets=["mine"], **start))


def watched(params):
    watch_sources(params, Path("data/inputs"))
    return WATCHED.read_text()


def stored(params):
    """Run check, download and extract_frames; return the splits of the stored videos."""
    before = watched(params)
    for folder in (RAW, FRAMES):
        shutil.rmtree(folder, ignore_errors=True)
    scope = needed_scope("mine", params)
    download("mine", params.datasets["mine"], RAW, watched=WATCHED, scope=scope)
    videos = extract_frames(RAW, FRAMES, TINY_FRAMES)["videos"]
    assert WATCHED.read_text() == before == watched(params), "DVC would run download again"
    return {row["split"] for row in videos.values()}


@pytest.mark.parametrize("kind", sorted(MAKERS.keys() - {"jhmdb_sentences"}))
def test_training_videos_are_stored_once_they_are_trained_on(kind):
    MAKERS[kind](SOURCE)
    scored, before = stored(params_of(kind, 0)), WATCHED.read_text()
    assert scored and "train" not in scored
    assert "train" not in (RAW / "report.txt").read_text().splitlines()[0]
    assert stored(params_of(kind, 2)) == scored | {"train"}
    assert before != WATCHED.read_text() == watched(params_of(kind, 3))
    assert watched(params_of(kind, 3)) == watched(params_of(kind, 0)), "what is stored serves"


@pytest.mark.parametrize("kind", ["a2d_sentences", "refer_youtube_vos", "mevis"])
def test_a_dataset_that_would_only_be_trained_on_need_not_be_there(kind):
    other = {"davis": {"kind": "refer_davis17"}}
    assert stored(params_of(kind, 0, **other)) == set()
    for params in (params_of(kind, 0), params_of(kind, 1, **other)):
        with pytest.raises(UserError, match="mine lacks"):
            stored(params)
    MAKERS[kind](SOURCE)
    assert stored(params_of(kind, 0, **other))


def test_its_split_train_alone_is_not_stored():
    shutil.rmtree(MAKERS["refer_youtube_vos"](SOURCE) / "valid")
    assert stored(params_of("refer_youtube_vos", 0, davis={"kind": "refer_davis17"})) == set()


@pytest.mark.parametrize(("epochs", "is_asked"), [(0, False), (1, True)])
def test_the_archive_of_train_is_asked_for_only_by_a_training(epochs, is_asked):
    with pytest.raises(UserError, match=r"valid\.zip") as error:
        stored(params_of("refer_youtube_vos", epochs))
    assert ("train.zip" in str(error.value)) == is_asked


@pytest.mark.parametrize(
    ("kind", "packed"), [("refer_youtube_vos", "*"), ("mevis", "*/JPEGImages")]
)
def test_the_archive_of_train_is_unpacked_only_for_a_training(kind, packed):
    for folder in [*MAKERS[kind](SOURCE).glob(packed)]:
        shutil.make_archive(str(folder), "zip", folder.parent, folder.name)
        shutil.rmtree(folder)
    unpacked = Path("data/sources-unpacked/mine")
    assert "valid" in stored(params_of(kind, 0))
    assert not [*unpacked.rglob("train*/*.jpg")]
    assert "train" in stored(params_of(kind, 1))
    assert [*unpacked.rglob("train*/*.jpg")]


def test_an_own_folder_is_prepared_without_its_training_videos_if_asked():
    make_own_folder(SOURCE)
    download("mine", params_of("folder", 0).datasets["mine"], RAW, scope="scored")
    videos = extract_frames(RAW, FRAMES, TINY_FRAMES)["videos"]
    assert {row["split"] for row in videos.values()} == {"test"}
