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

from losh.data.datasets.published import a2d_sentences, refer_youtube_vos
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


def test_videos_with_fewer_masks_than_listed_are_as_published_if_the_total_is(
    tmp_path, monkeypatch
):
    root = make_a2d(tmp_path, missing=0)
    min(root.rglob("*.h5")).unlink()
    for published, state in ((15, "a subset"), (14, "complete")):
        monkeypatch.setattr(a2d_sentences.Reader, "counts", {"annotated frames": published})
        report = check("a2d_sentences", root)
        assert report.state == state and len(report.faults["partial"]) == published - 14


@pytest.fixture
def youtube_vos(tmp_path, monkeypatch):
    """Makes a whole release of 3 + 2 videos, without test's table."""
    monkeypatch.setattr(refer_youtube_vos.Reader, "counts", {"train videos": 3, "valid videos": 2})

    def make(**options):
        root = make_refer_youtube_vos(tmp_path, **options)
        (root / "meta_expressions/test").rename(root / "meta_expressions/withdrawn")
        return root

    return make


def test_youtube_vos_is_complete_without_tests_table_and_says_that_it_gives_no_score(youtube_vos):
    root = youtube_vos()
    report = check("refer_youtube_vos", root)
    assert report.complete and "note: valid has no masks" in report.text()
    shutil.rmtree(root / "valid/JPEGImages/valid000001")
    report = check("refer_youtube_vos", root)
    assert report.state == "a subset" and "valid000001" in report.faults["missing"]


@pytest.mark.parametrize("with_competitions_table", [False, True])
def test_the_validation_set_with_masks_has_its_own_table(youtube_vos, with_competitions_table):
    root = youtube_vos(valid_masks="expressions", valid_ids=True, hidden=0)
    table = root / "meta_expressions/valid/meta_expressions.json"
    table.rename(root / "valid/meta_expressions_challenge.json")
    if with_competitions_table:
        table.write_text('{"videos": {}}')
    reader = reader_of("refer_youtube_vos", root)
    report = validate(reader, "decode")
    assert report.complete and not report.notes and report.found["valid videos with masks"] == 2
    assert [e.instance for e in reader.expressions() if e.split == "valid"] == [*"0123"] * 2
    shutil.rmtree(root / "train")
    assert not reader.layout.missing(root)


def test_youtube_vos_2019_is_named_and_its_masks_of_first_frames_are_never_scored(youtube_vos):
    root = youtube_vos(valid_masks="palette", valid_ids=True)
    for path in root.glob("valid/Annotations/*/*.png"):
        if path.stem != "00000":
            path.unlink()
    shutil.copytree(root / "valid/JPEGImages/valid000000", root / "valid/JPEGImages/hidden0")
    with one_line_error("3 videos, not 2", "YouTube-VOS 2019"):
        check("refer_youtube_vos", root)
    (root / "meta_expressions/withdrawn").rename(root / "meta_expressions/test")
    report = check("refer_youtube_vos", root)
    assert report.complete and "YouTube-VOS 2019" in report.notes[0]
    assert not any(video.annotated for video in report.videos if video.split == "valid")
