"""A sweep pays once: experiments' copies share the project's finished work."""

import os
import shutil
from contextlib import chdir, nullcontext
from pathlib import Path
from unittest.mock import Mock

import pytest
import torch
from fixtures.dataset_fixtures import make_a2d
from fixtures.fake_estimator import FakeEstimator
from fixtures.own_folder_fixture import make_own_folder
from fixtures.tiny_training import TINY_FLOW, TINY_FRAMES

from losh.core.media.stores import FrameStore
from losh.core.media.videos import StoredVideo
from losh.core.params import FolderParams, PublishedParams, ZeroShotParams
from losh.core.reuse import cache_key, digests
from losh.data import frames
from losh.data.clips.samples import read_expressions
from losh.data.download import download
from losh.data.download.versions import version_of
from losh.data.flow import compute
from losh.networks.pretrained.weights import Weights
from losh.video_tool.trained_head import untrained
from losh.video_tool.zero_shot import find

SOURCE = Path("data/sources/mine")


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")


def copy(name):
    folder = Path(".dvc/tmp/exps", name).absolute()
    folder.mkdir(parents=True)
    return chdir(folder)


def counted(monkeypatch, module, name):
    monkeypatch.setattr(module, name, spy := Mock(side_effect=getattr(module, name)))
    return spy


@pytest.fixture
def searched(copied_data, monkeypatch):
    """Give a function that asks for some videos, and returns those that had to be searched."""
    table = read_expressions(copied_data / "short_text/tiny.csv")
    videos, done = sorted({*table["video"]}), []

    def search(*given):
        done.append(videos.index(given[-1].video))
        given[-1].target.touch()
        return {"seconds": 1.0}

    def ask(*numbers, **changes):
        done.clear()
        wanted = {videos[n]: find.Search(table[table["video"] == videos[n]]) for n in numbers}
        params = ZeroShotParams(**changes)
        find.find_candidates("tiny", "losh_sam2", params, copied_data, fallback=wanted)
        return done

    monkeypatch.setattr(find, "find_weights", lambda name: Weights(name, None, "1"))
    monkeypatch.setattr(find, "find_in_stored_video", search)
    return ask


def test_no_run_searches_what_the_project_or_a_copy_has(searched):
    assert searched(0) == [0]
    with copy("tmp1"):
        assert searched(0, 1) == [1]
    with copy("standalone/tmp2"):
        assert searched(1, 2) == [2]
    assert searched(2) == []
    assert searched(0, 1) == []  # as another seed asks


def test_the_stage_searches_a_damaged_video_again(searched):
    searched(0)
    (file,) = Path("scratch/find_candidates/tiny").glob("*.gz")
    file.write_bytes(b"other")
    assert searched(0) == [0]


def test_only_the_project_removes_the_searches_of_other_parameters(searched):
    searched(0)
    with copy("tmp1"):
        assert searched(0, threshold=0.123) == [0]
    assert searched(0) == []
    assert len(list(Path("scratch/find_candidates/tiny").iterdir())) == 2  # one item, with its row


@pytest.fixture
def late(tiny_data, monkeypatch):
    """Give a function that asks for a video outside the stage, and counts all searches so far."""
    store = FrameStore(tiny_data / "frames/tiny")
    video, search = StoredVideo(store, min(store.videos)), Mock(return_value={"a": []})
    monkeypatch.setattr(find, "find_weights", lambda name: Weights(name, None, "1"))
    monkeypatch.setattr(find, "find_in_video", search)

    def ask(**changes):
        searches = find.Searches("losh_sam2", ZeroShotParams(**changes))
        assert untrained.stored_answers(Path("data/candidates/tiny"), video, searches) == {"a": []}
        return search.call_count

    return ask


def test_a_video_that_the_stage_left_out_is_searched_once(late):
    for place in (copy("tmp1"), copy("standalone/tmp2"), nullcontext()):
        with place:
            assert late() == 1
    (file,) = Path("scratch/find_candidates/tiny").glob("*.gz")
    file.write_bytes(file.read_bytes()[:-9])
    assert [late(), late()] == [2, 2]


def test_the_stage_and_the_fallback_take_a_late_search(late, tiny_data, tmp_path):
    root = shutil.copytree(tiny_data, tmp_path / "copy")
    table = read_expressions(root / "short_text/tiny.csv")
    first, scored = min(table["video"]), {*table["video"][table["split"] != "train"]}
    assert late() == 1
    wanted = {video: find.Search(table[table["video"] == video]) for video in (first, *scored)}
    find.find_candidates("tiny", "losh_sam2", ZeroShotParams(), root, fallback=wanted)
    find.find_candidates("tiny", "losh_sam2", ZeroShotParams(), root)
    assert late() == len(wanted)


def test_a_late_search_serves_only_machines_that_would_search_alike(late, monkeypatch):
    def searches(device, quality="auto"):
        monkeypatch.setattr(find, "pick_device", lambda: torch.device(device))
        return late(quality=quality, precision="fp32")

    assert [searches("cpu"), searches("cuda"), searches("cuda", "fast")] == [1, 2, 2]
    monkeypatch.setattr(cache_key, "library_versions", lambda *_: {"torch": "another"})
    assert searches("cpu") == 3


def test_frames_and_flow_of_a_copy_serve_the_project(monkeypatch):
    make_a2d(SOURCE, train=2, test=1, num_frames=8)
    packed, estimator = counted(monkeypatch, frames, "pack_video"), FakeEstimator()
    monkeypatch.setattr(compute, "_new_estimator", lambda *_: estimator)

    def run():
        raw, out = Path("data/raw/mine"), Path("data/frames/mine")
        download("mine", PublishedParams(kind="a2d_sentences"), raw)
        index = frames.extract_frames(raw, out, TINY_FRAMES)
        compute.compute_flow(out, Path("data/flow/mine"), TINY_FLOW)
        return index, packed.call_count, estimator.calls

    with copy("tmp1"):
        first = run()
    shutil.rmtree(".dvc")
    assert first[1] == 3 and first[2] > 0 and run() == first


@pytest.mark.parametrize("is_added", [False, True])
def test_a_dataset_is_read_once_for_its_digest(is_added, monkeypatch):
    monkeypatch.setattr(digests, "SETTLED", 0)
    source = make_own_folder(SOURCE).absolute()
    if is_added:  # as `dvc add` leaves it
        shutil.copytree(source, ".dvc/cache", copy_function=os.link)
        for file in source.rglob("*.*"):
            file.chmod(0o444)
    params = FolderParams(kind="folder")
    version, read = version_of("mine", params), counted(monkeypatch, digests, "sha256_of")
    with copy("tmp1"):
        if is_added:
            shutil.copytree(source, SOURCE, copy_function=os.link)
        assert version_of("mine", params) == version
    assert version_of("mine", params) == version and not read.called
    with copy("tmp2"):  # an experiment of other labels
        shutil.copytree(source, SOURCE, copy_function=shutil.copyfile)
        (SOURCE / "masks/walk/00001.png").write_bytes(b"other")
        assert version_of("mine", params) != version
    read.reset_mock()
    assert version_of("mine", params) == version and not read.called
