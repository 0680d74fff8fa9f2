"""The check of a source names what is missing, surplus, lacking or broken."""

import shutil

import pytest
from fixtures.dataset_fixtures import (
    MAKERS,
    make_a2d,
    make_refer_youtube_vos,
    one_line_error,
    reader_of,
)

from losh.data.datasets.published import a2d_sentences
from losh.data.download.validate import validate


def check(kind, root, verify="names"):
    samples = None
    if kind == "jhmdb_sentences":
        samples = {video.video: [0] for video in reader_of(kind, root).videos()}
    return validate(reader_of(kind, root, samples), verify)


def test_a_release_with_all_its_videos_is_complete(tmp_path, monkeypatch):
    root = make_a2d(tmp_path, missing=0)
    monkeypatch.setattr(a2d_sentences.Reader, "counts", {"videos": 5, "expressions": 9})
    report = check("a2d_sentences", root, "decode")
    assert report.complete
    assert report.text().startswith("a2d_sentences: complete, 5 of 5 videos, 9 of 9 expressions")


def test_missing_and_unknown_videos_are_named(tmp_path):
    root = make_a2d(tmp_path, missing=2)
    (root / "text_annotations/a2d_annotation.txt").open("a").write("stranger,1,a dog\n")
    report = check("a2d_sentences", root)
    assert report.faults["missing"] == ["gone0", "gone1"]
    assert report.faults["unknown"] == ["stranger"]
    assert report.text().startswith("a2d_sentences: a subset, 5 of 3,781 videos, 9 of 6,654 expr")
    shutil.rmtree(root / "Release/clips320H")
    (root / "Release/clips320H").mkdir()
    with one_line_error("none of the 7 videos of a2d_sentences"):
        check("a2d_sentences", root)


def test_lacking_and_empty_files_are_damage_and_valid_videos_with_masks_are_counted(tmp_path):
    root = make_refer_youtube_vos(tmp_path, valid_masks="palette")
    frames = root / "train/JPEGImages/train000000"
    (frames / "00010.jpg").unlink()
    (frames / "00015.jpg").write_bytes(b"")
    shutil.rmtree(root / "valid/Annotations/valid000000")
    report = check("refer_youtube_vos", root)
    assert report.faults["lacking"] == ["train/JPEGImages/train000000/00010.jpg"]
    assert report.faults["unreadable"] == ["train/JPEGImages/train000000/00015.jpg: empty"]
    assert report.state == "damaged" and report.found["valid videos with masks"] == 1


@pytest.mark.parametrize("kind", MAKERS)
def test_only_decoding_finds_a_broken_file_and_names_it_without_the_machines_path(kind, tmp_path):
    root = MAKERS[kind](tmp_path / "source")
    broken = min(
        path
        for path in root.rglob("*")
        if path.suffix in (".mp4", ".png", ".jpg") and "Annotations" not in str(path)
    )
    broken.write_bytes(broken.read_bytes()[:100])
    assert check(kind, root).faults["unreadable"] == []
    (message, *_) = check(kind, root, "decode").faults["unreadable"]
    assert broken.relative_to(root).as_posix() in message and str(tmp_path) not in message
