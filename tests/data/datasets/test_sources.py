"""Where datasets lie, the layouts that are taken there, and the readers of prepared datasets."""

import shutil

import pytest
from fixtures.dataset_fixtures import (
    make_a2d,
    make_refer_youtube_vos,
    one_line_error,
    video_named,
)

from losh.core.params import PublishedParams
from losh.data.datasets.reader import reader_class
from losh.data.datasets.sources import downloaded_videos, open_reader, source_of, variable_of
from losh.data.download import download

NAME = "a2d_sentences"
OURS, UNPACKED = f"data/sources/{NAME}", f"data/sources-unpacked/{NAME}"


@pytest.fixture(autouse=True)
def place(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv(variable_of(NAME), raising=False)
    return tmp_path


def test_environment_then_params_then_sources_then_unpacked(place, monkeypatch):
    for name in ("env", "configured", OURS, UNPACKED):
        make_a2d(place / name, train=1, test=1)
    params = place / "params.yaml"
    params.write_text("datasets: {a2d_sentences: {kind: a2d_sentences, source: configured}}")
    monkeypatch.setenv("LOSH_A2D_SENTENCES", "env")
    found = [str(source_of(NAME, NAME))]
    monkeypatch.delenv("LOSH_A2D_SENTENCES")
    found.append(str(source_of(NAME, NAME)))
    params.write_text("datasets: {a2d_sentences: {kind: a2d_sentences, source: null}}")
    found.append(str(source_of(NAME, NAME)))
    (place / OURS).rename(place / "elsewhere")
    found.append(str(source_of(NAME, NAME)))
    assert found == ["env", "configured", OURS, UNPACKED]
    monkeypatch.setenv("LOSH_A2D_SENTENCES", "nowhere")  # named and missing: never passed over
    with one_line_error("LOSH_A2D_SENTENCES", "nowhere"):
        source_of(NAME, NAME)


def test_archives_stand_for_what_was_unpacked_from_them(place):
    (place / OURS).mkdir(parents=True)
    (place / OURS / "all.zip").write_bytes(b"")
    with one_line_error(f"download@{NAME}"):
        source_of(NAME, NAME)
    make_a2d(place / UNPACKED, train=1, test=1)
    assert str(source_of(NAME, NAME)) == UNPACKED


@pytest.mark.parametrize("form", ["zip", "gztar"])
def test_a_split_that_is_still_packed_joins_the_unpacked_one(place, form):
    root = make_refer_youtube_vos(place / "data/sources/refer_youtube_vos")
    shutil.make_archive(str(root / "valid"), form, root, "valid")
    shutil.rmtree(root / "valid")
    download("refer_youtube_vos", PublishedParams(kind="refer_youtube_vos"), place / "raw")
    assert {video.split for video in downloaded_videos(place / "raw")} == {"train", "valid"}


def test_parts_that_were_unpacked_side_by_side_are_found(place):
    make_a2d(place / "a", train=1, test=1)
    annotations = place / "a/text_annotations/a2d_annotation_with_instances"
    annotations.rename(place / "a/a2d_annotation_with_instances")
    layout = reader_class(NAME).layout
    assert layout.locate(place / "a")["masks"] == place / "a/a2d_annotation_with_instances"
    (place / "a/text_annotations/a2d_annotation.txt").unlink()
    assert layout.missing(place / "a") == ["text_annotations/a2d_annotation.txt"]


def test_an_experiments_copy_uses_the_repositorys_sources(place, monkeypatch):
    make_a2d(place / OURS, train=1, test=1)
    copy = place / ".dvc/tmp/exps/tmp123"
    copy.mkdir(parents=True)
    monkeypatch.chdir(copy)
    assert source_of(NAME, NAME) == place / OURS


def test_a_prepared_dataset_is_opened_once_until_it_changes(place):
    raw = place / "raw"
    with one_line_error("dvc repro download@raw"):
        open_reader(raw)
    make_a2d(place / OURS)
    download(NAME, PublishedParams(kind=NAME), raw)
    reader = open_reader(raw)
    assert open_reader(raw) is reader
    (place / OURS / "Release/clips320H/a-0003=_x.mp4").unlink()
    # A video that vanishes after the check is an error and not a smaller dataset.
    assert len(downloaded_videos(raw)) == 5
    with one_line_error("a-0003=_x.mp4"):
        list(reader.frames(video_named(reader, "a-0003=_x")))
    download(NAME, PublishedParams(kind=NAME), raw)
    assert open_reader(raw) is not reader and len(downloaded_videos(raw)) == 4
    (place / OURS).rename(place / "moved")
    download(NAME, PublishedParams(kind=NAME, source="moved"), raw)
    with one_line_error(f"the files of {NAME}"):
        open_reader(raw)
