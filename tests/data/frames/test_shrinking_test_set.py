"""No reader takes the loss of masks or frames for a smaller test set."""

import shutil
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import MAKERS, one_line_error
from fixtures.tiny_training import TINY_FRAMES

from losh.core.params import PublishedParams
from losh.data.download import download
from losh.data.frames import extract_frames

A2D = "text_annotations/a2d_annotation_with_instances/a-0004=_x"
VALID = "valid/Annotations/valid000000"


@pytest.fixture(autouse=True)
def source(kind, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_D", str(tmp_path / "source"))
    monkeypatch.setenv("LOSH_WORKERS", "1")
    options = {"valid_masks": "expressions"} if kind == "refer_youtube_vos" else {}
    MAKERS[kind](tmp_path / "source", **options)


def faults(kind):
    return download("d", PublishedParams(kind=kind), Path("raw"))["faults"]


def remove(pattern):
    for path in list(Path("source").glob(pattern)):
        (shutil.rmtree if path.is_dir() else Path.unlink)(path)


def assert_stops_or_counts(*words):
    with one_line_error(*words):
        extract_frames(Path("raw"), Path("out"), TINY_FRAMES)
    skip = TINY_FRAMES.model_copy(update={"on_error": "skip"})
    assert len(extract_frames(Path("raw"), Path("out"), skip)["skipped"]) == 1


@pytest.mark.parametrize(
    ("kind", "lost"),
    [
        ("a2d_sentences", f"{A2D}/00006.h5"),
        ("jhmdb_sentences", "Rename_Images/catch/*/00008.png"),
        ("refer_davis17", "DAVIS/*/480p/camel/00005.*"),
        ("refer_youtube_vos", VALID),
        ("long_rvos", f"{VALID}/2/00003.png"),
    ],
)
def test_files_lost_after_download(kind, lost):
    faults(kind)
    named = min(Path("source").glob(lost)).name
    remove(lost)
    assert_stops_or_counts("since the stage download", f"/{named}")


@pytest.mark.parametrize(
    ("kind", "lost"), [("a2d_sentences", A2D), ("long_rvos", VALID), ("long_rvos", f"{VALID}/1")]
)
def test_a_folder_of_masks_lost_before_download(kind, lost):
    remove(lost)
    assert faults(kind)["lacking"]
    assert_stops_or_counts(lost)


@pytest.mark.parametrize(
    ("kind", "lost", "fault"),
    [
        ("a2d_sentences", f"{A2D}/00006.h5", "partial"),
        ("refer_youtube_vos", VALID, "partial"),
        ("refer_youtube_vos", f"{VALID}/3", "partial"),
        ("long_rvos", "valid/Annotations", "partial"),
        ("long_rvos", "valid/JPEGImages", "missing"),
    ],
)
def test_what_may_be_meant_is_reported(kind, lost, fault):
    assert not faults(kind)[fault]
    remove(lost)
    assert faults(kind)[fault]


@pytest.mark.parametrize("kind", ["a2d_sentences"])
def test_a_missed_video_is_not_unknown(kind):
    with Path("source/text_annotations/a2d_annotation.txt").open("a") as file:
        file.write("never_described,1,a dog\n")
    assert not faults(kind)["unknown"]
