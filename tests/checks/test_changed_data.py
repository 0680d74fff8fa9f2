"""`check` tells DVC when a dataset's files have changed, and only then."""

import io
import json
import os
import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from fixtures.dataset_fixtures import make_refer_davis17, one_line_error, write_palette, write_video
from fixtures.fake_estimator import FakeEstimator
from fixtures.own_folder_fixture import ROWS, clip_of, make_own_folder, write_rows
from fixtures.tiny_training import TINY_FLOW, TINY_FRAMES, shipped

from losh.checks.check import watch_sources
from losh.core.configuration import check_params
from losh.core.media.stores import FrameStore
from losh.core.params import ZeroShotParams
from losh.core.reuse import digests
from losh.data.download import download, prepare
from losh.data.flow import compute as flow
from losh.data.frames import extract_frames
from losh.networks.pretrained.weights import Weights
from losh.video_tool.zero_shot import find

OWN, DAVIS = {"kind": "folder"}, {"kind": "refer_davis17"}
SOURCE, RAW = Path("data/sources/mine"), Path("data/raw/mine")


@pytest.fixture(autouse=True)
def empty_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setattr(digests, "SETTLED", 0)


def params_of(**datasets):
    return check_params(shipped(datasets=datasets, train__datasets=["mine"]))


def checked(dataset, name="mine", **others):
    """Return the file that DVC watches."""
    watch_sources(params_of(mine=dataset, **others), Path("data/inputs"))
    return Path(f"data/inputs/sources/{name}.json").read_text()


def downloaded(dataset):
    """Run download as its stage does; return the watched file as DVC then records it."""
    watched = Path("data/inputs/sources/mine.json")
    shutil.rmtree(RAW, ignore_errors=True)
    download("mine", params_of(mine=dataset).datasets["mine"], RAW, watched=watched)
    return watched.read_text()


def run(dataset):
    checked(dataset)
    return downloaded(dataset)


def flip_a_byte(path):
    """Change a file, but neither its size nor its date."""
    status, data = path.stat(), path.read_bytes()
    path.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


@pytest.mark.parametrize(
    ("change", "counts"),
    [
        (lambda: write_rows(SOURCE, *ROWS[:-1]), True),
        (lambda: flip_a_byte(SOURCE / "masks/walk/00001.png"), True),
        (lambda: (SOURCE / "masks/walk/00001.png").unlink(), True),
        (lambda: (SOURCE / "videos/ride/11.jpg").rename(SOURCE / "videos/ride/12.jpg"), True),
        (lambda: [path.touch() for path in SOURCE.rglob("*.*")], False),
        (lambda: (SOURCE / "notes.txt").write_text("mine"), False),
        (lambda: (SOURCE / "masks/.DS_Store").write_text("litter"), False),
        (lambda: (SOURCE / "masks/circle").symlink_to("."), False),
        (lambda: shutil.rmtree("scratch"), False),
    ],
)
def test_contents_and_names_count_and_nothing_else(change, counts):
    make_own_folder(SOURCE)
    before = checked(OWN)
    change()
    assert (checked(OWN) != before) == counts


@pytest.mark.parametrize("way", ["link", "inner link", "variable", "parameter"])
def test_a_published_dataset_is_watched_wherever_it_lies(way, tmp_path, monkeypatch):
    davis, dataset = make_refer_davis17(tmp_path / "disk"), dict(DAVIS)
    SOURCE.parent.mkdir(parents=True)
    if way == "link":
        SOURCE.symlink_to(davis)
    elif way == "inner link":
        SOURCE.mkdir()
        for part in davis.iterdir():
            (SOURCE / part.name).symlink_to(part)
    elif way == "variable":
        monkeypatch.setenv("LOSH_MINE", str(davis))
    else:
        dataset["source"] = str(davis)
        Path("params.yaml").write_text(json.dumps({"datasets": {"mine": dataset}}))
    before, videos = run(dataset), (RAW / "videos.csv").read_text()
    assert checked(dataset) == before
    flip_a_byte(next(davis.rglob("*.png")))
    assert run(dataset) != before
    assert len(set(videos.split()) - set((RAW / "videos.csv").read_text().split())) == 1


def test_a_change_of_one_dataset_leaves_the_other_alone():
    make_own_folder(SOURCE)
    make_own_folder(SOURCE.with_name("other"))
    before = checked(OWN, "other", other=OWN)
    write_rows(SOURCE, *ROWS[:-1])
    assert checked(OWN, "other", other=OWN) == before


def test_only_changed_files_are_read_again(monkeypatch):
    make_own_folder(SOURCE)
    checked(OWN)
    read, real = [], digests.sha256_of
    monkeypatch.setattr(digests, "sha256_of", lambda path: read.append(path.name) or real(path))
    write_rows(SOURCE, *ROWS[:-1])
    run(OWN)
    assert read == ["expressions.csv"]


def test_what_download_fetches_is_no_change(monkeypatch):
    def fetch(_, folder):
        make_refer_davis17(folder)

    monkeypatch.setattr(prepare, "fetch_repository", fetch)
    dataset = DAVIS | {"source": "hf://datasets/some/copy"}
    before = run(dataset)
    assert checked(dataset) == before
    flip_a_byte(next(SOURCE.rglob("*.png")))
    assert checked(dataset) != before


def test_archives_count_by_their_contents_and_so_does_what_was_unpacked(tmp_path):
    davis, unpacked = make_refer_davis17(tmp_path / "disk"), Path("data/sources-unpacked/mine")
    archive = Path(shutil.make_archive(str(SOURCE / "all"), "zip", davis))
    first, original = run(DAVIS), archive.read_bytes()
    archive.touch()
    assert checked(DAVIS) == first
    archive.unlink()  # to save room
    assert checked(DAVIS) == first
    archive.write_bytes(original)
    unpacked.rename("aside")  # as in another clone
    assert checked(DAVIS) == first
    Path("aside").rename(unpacked)
    flip_a_byte(next(unpacked.rglob("*.png")))
    assert checked(DAVIS) != first
    flip_a_byte(next(davis.rglob("*.jpg")))
    shutil.make_archive(str(SOURCE / "all"), "zip", davis)
    versions, other = [first], archive.read_bytes()
    for content in (other, original, other, original):  # DVC's cache of runs would unpack nothing
        archive.write_bytes(content)
        versions.append(run(DAVIS))
    assert len(set(versions)) == 5 and checked(DAVIS) == versions[-1]


def test_a_video_that_a_new_archive_lacks_is_gone(tmp_path):
    davis = make_refer_davis17(tmp_path / "disk")
    shutil.make_archive(str(SOURCE / "all"), "zip", davis)
    run(DAVIS)
    video = next(davis.rglob("*.jpg")).parent
    assert f",{video.name}," in (RAW / "videos.csv").read_text()
    shutil.rmtree(video)
    shutil.make_archive(str(SOURCE / "all"), "zip", davis)
    run(DAVIS)
    assert f",{video.name}," not in (RAW / "videos.csv").read_text()


def test_a_download_without_check_is_recorded_with_the_files_that_it_read():
    make_own_folder(SOURCE)
    before = run(OWN)
    write_rows(SOURCE, *ROWS[:-1])
    assert downloaded(OWN) == checked(OWN) != before


def test_missing_files_are_no_change_and_one_line(capsys):
    make_own_folder(SOURCE)
    before = run(OWN)
    shutil.rmtree(SOURCE)
    capsys.readouterr()
    assert checked(OWN) == before
    (line,) = capsys.readouterr().out.splitlines()
    assert "mine are not in data/sources/mine" in line


def test_a_source_that_has_lost_a_whole_part_is_refused_before_download_runs():
    make_own_folder(SOURCE)
    run(OWN)
    shutil.rmtree(SOURCE / "videos")
    with one_line_error("data/sources/mine lacks videos"):
        checked(OWN)


def extracted():
    run(OWN)
    extract_frames(RAW, Path("data/frames/mine"), TINY_FRAMES)
    return FrameStore(Path("data/frames/mine"))


def test_a_corrected_mask_is_stored_and_leaves_the_digest_of_the_frames():
    make_own_folder(SOURCE)
    before = extracted()
    corrected = np.roll(clip_of("walk").objects[1], 3, 0)
    write_palette(SOURCE / "masks/walk/00001.png", corrected)
    shutil.copy(SOURCE / "videos/ride/1.jpg", SOURCE / "videos/ride/10.jpg")
    after = extracted()
    assert np.array_equal(after.masks("walk", 1)["1"], corrected == 1)
    assert [v for v in after.videos if after.frames_digest(v) != before.frames_digest(v)] == [
        "ride"
    ]


def test_a_corrected_mask_recomputes_neither_flow_nor_candidates(monkeypatch):
    make_own_folder(SOURCE)
    estimator, searched = FakeEstimator(), []
    monkeypatch.setattr(flow, "_new_estimator", lambda *_: estimator)
    monkeypatch.setattr(flow, "_recipe", lambda _: {})
    monkeypatch.setattr(find, "find_weights", lambda name: Weights(name, None, "1"))
    monkeypatch.setattr(find, "find_in_video", lambda _, __, v, *___: searched.append(v.name) or {})
    table = "split,video,text,short_text\ntest,jump,a disc that moves,a disc\n"
    monkeypatch.setattr(find, "read_expressions", lambda _: pd.read_csv(io.StringIO(table)))

    def work_so_far():
        flow.compute_flow(extracted().root, Path("data/flow/mine"), TINY_FLOW)
        find.find_candidates("mine", "clipseg", ZeroShotParams(), Path("data"))
        return estimator.pairs, len(searched)

    assert work_so_far() == (3, 1)
    shutil.copy(SOURCE / "masks/walk/00000.png", SOURCE / "masks/walk/00001.png")
    shutil.copy(SOURCE / "masks/jump/0.png", SOURCE / "masks/jump/1.png")
    assert work_so_far() == (3, 1)
    write_video(SOURCE / "videos/walk.mp4", frames := clip_of("ride").frames)
    write_video(SOURCE / "videos/jump.mp4", 255 - frames)  # a copy in another split is refused
    assert work_so_far() == (6, 2)


def test_a_new_sentence_about_no_object_gets_its_empty_mask():
    make_own_folder(SOURCE)
    before = set(extracted().masks("walk", 0))
    write_rows(SOURCE, *ROWS, "walk,a blue star,none,train,")
    assert set(extracted().masks("walk", 0)) > before
