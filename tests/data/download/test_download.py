"""The download stage: from a folder or archives to a checked, linked raw folder or instructions."""

import csv
import shutil
import zipfile
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import MAKERS, make_a2d, make_jhmdb, one_line_error

from losh.core.params import PublishedParams
from losh.data.datasets.reader import reader_class
from losh.data.datasets.sources import downloaded_videos, open_reader, variable_of
from losh.data.download import download
from losh.errors import UserError


@pytest.fixture(autouse=True)
def place(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for kind in MAKERS:
        monkeypatch.delenv(variable_of(kind), raising=False)

    def no_network(*_, **__):
        raise UserError("http://example.invalid could not be fetched")

    monkeypatch.setattr("losh.data.download.prepare.fetch", no_network)
    return tmp_path


def prepare(kind, for_training=False, **options):
    raw = Path("raw", kind)
    download(kind, PublishedParams(kind=kind, **options), raw, for_training=for_training)
    return raw


@pytest.mark.parametrize("kind", MAKERS)
def test_a_raw_folder_says_what_the_tables_say_on_every_machine(kind, place, monkeypatch):
    MAKERS[kind](place / "disk one" / kind)
    raw = prepare(kind, source=str(place / "disk one" / kind))
    written = {path.name: path.read_bytes() for path in raw.iterdir()}
    (place / "disk one").rename(place / "other")
    monkeypatch.setenv(variable_of(kind), f"other/{kind}")
    prepare(kind)
    assert written == {path.name: path.read_bytes() for path in raw.iterdir()}
    assert str(place).encode() not in b"".join(written.values())
    assert ("record.json" in written) == (kind == "jhmdb_sentences")
    reader, videos = open_reader(raw), downloaded_videos(raw)
    with (raw / "expressions.csv").open(newline="", encoding="utf-8") as file:
        rows = list(csv.DictReader(file))
    names = {video.video for video in videos}
    expressions = [one for one in reader.expressions() if one.video in names]
    assert [tuple(row.values()) for row in rows] == [
        tuple(getattr(one, column) for column in rows[0]) for one in expressions
    ]
    keys = {(row["video"], row["expression_set"], row["expression_id"]) for row in rows}
    assert len(keys) == len(rows)
    for video in videos:
        assert len(list(reader.frames(video))) > max(video.annotated, default=0)
        assert all(reader.masks(video, t) for t in video.annotated)


def test_archives_and_loose_files_together(place):
    whole, sources = make_a2d(place / "whole"), place / "data/sources/a2d_sentences"
    sources.mkdir(parents=True)
    shutil.make_archive(str(sources / "A2D_main_1_0"), "bztar", whole, "Release")
    (sources / "A2D_main_1_0.tar.bz2").rename(sources / "A2D_main_1_0.tar.bz")  # the published name
    texts, masks = whole / "text_annotations", "a2d_annotation_with_instances"
    shutil.make_archive(str(sources / masks), "zip", texts, masks)
    for name in ("a2d_annotation.txt", "a2d_missed_videos.txt"):
        shutil.copy(texts / name, sources / name)
    raw = prepare("a2d_sentences")
    reader, videos = open_reader(raw), downloaded_videos(raw)
    assert len(videos) == 5 and all(reader.masks(video, 2) for video in videos)
    assert (place / "data/sources-unpacked/a2d_sentences/a2d_annotation.txt").is_symlink()


def test_an_archive_is_unpacked_once_and_again_when_it_changes(place):
    whole, archive = make_jhmdb(place / "whole"), place / "data/sources/jhmdb_sentences/all.zip"
    archive.parent.mkdir(parents=True)
    shutil.make_archive(str(archive.with_suffix("")), "zip", whole)
    prepare("jhmdb_sentences")
    unpacked = place / "data/sources-unpacked/jhmdb_sentences"
    frame = next(unpacked.rglob("00001.png"))
    before = frame.stat().st_ino
    prepare("jhmdb_sentences")
    assert frame.stat().st_ino == before
    with zipfile.ZipFile(archive, "a") as file:
        file.writestr("more.txt", "x")
    prepare("jhmdb_sentences")
    assert frame.stat().st_ino != before and (unpacked / "more.txt").exists()


def test_the_published_samples_can_be_required(place):
    make_jhmdb(place / "with", published_samples=True)
    make_jhmdb(place / "without")
    prepare("jhmdb_sentences", source="with", require_sample_list=True)
    with one_line_error("jhmdb_sentences_samples_metadata.json", "require_sample_list"):
        prepare("jhmdb_sentences", source="without", require_sample_list=True)
    assert not (place / "raw/jhmdb_sentences/dataset.json").exists()


@pytest.mark.parametrize("kind", MAKERS)
def test_nothing_there_says_which_files_from_where_to_where(kind, place):
    with pytest.raises(UserError) as caught:
        prepare(kind)
    message = str(caught.value)
    assert f"data/sources/{kind}" in message and variable_of(kind) in message
    for item in reader_class(kind).files:
        assert item.file in message and (item.url or item.page) in message


def test_what_has_a_direct_link_is_fetched_into_our_own_folder_alone(place, monkeypatch):
    whole = MAKERS["refer_davis17"](place / "whole")
    of_2017 = shutil.copytree(whole, place / "of_2017")
    shutil.rmtree(whole / "DAVIS/Annotations", ignore_errors=True)
    shutil.rmtree(of_2017 / "DAVIS/Annotations", ignore_errors=True)
    (of_2017 / "DAVIS/Annotations_unsupervised").rename(of_2017 / "DAVIS/Annotations")
    next(of_2017.rglob("*.jpg")).write_bytes(b"another frame")
    fetched = []

    def fetch(url, target, md5):
        target.parent.mkdir(parents=True, exist_ok=True)
        folder = "davis_text_annotations" if "text" in target.name else "DAVIS"
        root = of_2017 if "2017-trainval" in target.name else whole
        shutil.make_archive(str(target.with_suffix("")), "zip", root, folder)
        fetched.append(url)

    monkeypatch.setattr("losh.data.download.prepare.fetch", fetch)
    (place / "mine").mkdir()
    with pytest.raises(UserError, match="refer_davis17 lacks"):
        prepare("refer_davis17", source="mine")
    assert not fetched and list((place / "mine").iterdir()) == []
    raw = prepare("refer_davis17")
    assert len(fetched) == 3 and len(downloaded_videos(raw)) == 5
    # The sentences number the objects of 2017, and not those of the unsupervised annotation.
    assert all("Annotations" in video.mask_files[0].parts for video in downloaded_videos(raw))
    assert len(downloaded_videos(prepare("refer_davis17"))) == 5 and len(fetched) == 3


def test_a_source_on_the_hub_is_fetched_into_our_own_folder(place, monkeypatch):
    asked = []

    def snapshot_download(repository, repo_type, revision, local_dir):
        asked.append((repository, repo_type, revision))
        root = MAKERS["long_rvos"](Path(local_dir))
        for folder in (*root.glob("*/JPEGImages"), *root.glob("*/Annotations")):
            shutil.make_archive(str(folder), "gztar", folder)
            shutil.rmtree(folder)

    monkeypatch.setattr("losh.data.download.fetch.snapshot_download", snapshot_download)
    raw = prepare("long_rvos", source="hf://datasets/owner/name@abc")
    assert asked == [("owner/name", "dataset", "abc")]
    assert len(downloaded_videos(raw)) == 6
    shutil.rmtree(place / "data/sources/long_rvos/train/JPEGImages")  # one split is enough
    monkeypatch.setenv("LOSH_LONG_RVOS", "data/sources/long_rvos")  # and nothing is fetched
    assert len(downloaded_videos(prepare("long_rvos", source="hf://datasets/a/b"))) == 3
    assert len(asked) == 1


def test_a_training_set_without_training_videos_is_refused_at_once(place):
    root = MAKERS["refer_youtube_vos"](place / "data/sources/refer_youtube_vos")
    prepare("refer_youtube_vos", for_training=True)
    shutil.rmtree(root / "train")
    prepare("refer_youtube_vos")
    with one_line_error("train.datasets"):
        prepare("refer_youtube_vos", for_training=True)
    assert not (place / "raw/refer_youtube_vos/dataset.json").exists()
