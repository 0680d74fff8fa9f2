"""MeViS as published: several objects a sentence, masks as run-length codes, valid without any."""

import shutil

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error, reader_of, rewrite, video_named
from fixtures.drawn_clip import draw_clip
from fixtures.mevis_fixture import make_mevis
from fixtures.tiny_training import TINY_FRAMES

from losh.core.media.stores import FrameStore
from losh.core.params import PublishedParams
from losh.data.datasets.published.mevis import NOTHING, RELEASES
from losh.data.download import download
from losh.data.download.versions import version_of
from losh.data.frames import extract_frames


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    return make_mevis(tmp_path_factory.mktemp("mevis") / "whole", empty=True)


def test_a_sentence_of_several_objects_is_their_union(root):
    reader = reader_of("mevis", root)
    instances = [one.instance for one in reader.expressions() if one.video == "train000002"]
    assert instances == ["21", "22", "21+22", "21+22", NOTHING]
    video, truth = video_named(reader, "train000002"), draw_clip(2, 7).objects
    assert video.unions == {"21+22": ("21", "22")}
    for t in video.annotated:
        masks = reader.masks(video, t)
        assert list(masks) == ["21", "22", "21+22", NOTHING]
        np.testing.assert_array_equal(masks["21+22"], truth[t] > 0)
        np.testing.assert_array_equal(masks["22"], truth[t] == 2)
        assert not masks[NOTHING].any()
    rewrite(root / "train/mask_dict.json", lambda table: table.update({"22": table["21"]}))
    overlapping = reader_of("mevis", root).masks(video, 0)
    np.testing.assert_array_equal(overlapping["21+22"], overlapping["21"])


def test_masks_follow_the_sorted_names_whatever_the_tables_order(whole):
    reader = reader_of("mevis", whole)
    video = video_named(reader, "train000000")
    assert video.frame_names == tuple(f"{t:05d}" for t in range(7))
    truth = draw_clip(0, 7, absent={1: {2, 3, 4}}).objects
    for t in video.annotated:
        masks = reader.masks(video, t)
        np.testing.assert_array_equal(masks["1"], truth[t] == 1)  # null: it is not in the picture
        np.testing.assert_array_equal(masks["1+2"], truth[t] > 0)


def test_valid_has_no_masks_and_a_split_may_be_missing(root):
    reader = reader_of("mevis", root)
    video = video_named(reader, "valid000000")
    assert video.annotated == () and video.mask_files == () and video.unions == {}
    assert {one.instance for one in reader.expressions() if one.split == "valid"} == {""}
    shutil.rmtree(root / "train")
    assert {video.split for video in reader_of("mevis", root).videos()} == {"valid_u", "valid"}
    (root / "valid_u/mask_dict.json").unlink()
    with one_line_error("valid_u/mask_dict.json"):
        reader_of("mevis", root).videos()


def test_the_stages_keep_unions_empty_truths_and_the_release(whole, tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_D", str(whole))
    monkeypatch.setitem(RELEASES, "v2", {"train": 15, "valid_u": 10, "valid": 5})
    dataset = download("d", PublishedParams(kind="mevis"), tmp_path / "raw")
    assert dataset["release"] == "v2" and dataset["found"]["expressions without an object"] == 5
    extract_frames(tmp_path / "raw", tmp_path / "frames", TINY_FRAMES, tmp_path / "scratch")
    row = FrameStore(tmp_path / "frames").videos["train000002"]
    assert row["instances"]["0"] == ["21", "21+22", "22"]
    assert row["unions"] == {"21+22": ["21", "22"]}
    monkeypatch.setitem(RELEASES, "v2", {"train": 15, "valid_u": 10, "valid": 4})
    assert reader_of("mevis", whole).release == "unknown"


def first_sentence(table):
    return table["videos"]["train000000"]["expressions"]["1"]


@pytest.mark.parametrize(
    "change",
    [
        lambda table: first_sentence(table).pop("anno_id"),
        lambda table: first_sentence(table).update(anno_id=["one"]),
        lambda table: first_sentence(table).pop("exp"),
        lambda table: table["videos"]["train000000"].pop("frames"),
        lambda table: table.pop("videos"),
    ],
)
def test_another_table_is_one_line(root, change):
    rewrite(root / "train/meta_expressions.json", change)
    with one_line_error("train/meta_expressions.json"):
        reader_of("mevis", root).videos()


WITHOUT_A_MASK = {
    "no object": lambda table: table.pop("21"),
    "too few": lambda table: table["21"].pop(),
    "damaged": lambda table: table["21"][0].update(counts="x"),
    "another size": lambda table: table["21"].__setitem__(0, {"size": [2, 2], "counts": "4"}),
}


@pytest.mark.parametrize("change", WITHOUT_A_MASK.values(), ids=WITHOUT_A_MASK)
def test_an_object_without_a_mask_is_one_line(root, change):
    rewrite(root / "train/mask_dict.json", change)
    reader = reader_of("mevis", root)
    with one_line_error("mask_dict.json", "object 21"):
        reader.masks(video_named(reader, "train000002"), 0)


def test_a_training_video_of_one_frame_has_no_sentences(tmp_path):
    reader = reader_of("mevis", make_mevis(tmp_path, train=2, num_frames=1))
    assert {one.split for one in reader.expressions()} == {"valid_u", "valid"}
    (note,) = reader.notes(reader.videos())
    assert note.startswith("2 training video(s)")


def pack(root, split, form="tar", inside="JPEGImages"):
    """Give a split the hub's layout; `inside` is the frames' folder in the archive."""
    frames = root / split / "JPEGImages"
    above = {".": frames, "JPEGImages": frames.parent}.get(inside, root)
    shutil.make_archive(frames, form, above, inside)
    shutil.rmtree(frames)


@pytest.mark.parametrize(
    ("form", "inside"), [("tar", "JPEGImages"), ("gztar", "."), ("zip", "valid_u/JPEGImages")]
)
def test_a_local_copy_of_the_hubs_layout_is_read_and_left_as_it_is(
    root, form, inside, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_MEVIS", str(root))
    params, raw = PublishedParams(kind="mevis"), tmp_path / "raw/mevis"
    expected = download("mevis", params, raw)
    pack(root, "train")
    download("mevis", params, raw)  # valid_u is now a link to the user's folder
    pack(root, "valid_u", form, inside)
    (root / "valid_u/meta_expressions.json").rename(root / "valid_u/meta_expressions_v2.json")
    files = sorted(root.rglob("*"))
    assert download("mevis", params, raw) == expected and sorted(root.rglob("*")) == files
    extract_frames(raw, tmp_path / "frames", TINY_FRAMES, tmp_path / "scratch")
    assert "valid_u" in {row["split"] for row in FrameStore(tmp_path / "frames").videos.values()}
    before = version_of("mevis", params)
    (root / "train/JPEGImages.tar").write_bytes(b"cut")
    assert version_of("mevis", params)["given"] != before["given"]
    with one_line_error("JPEGImages.tar cannot be unpacked"):
        download("mevis", params, raw)


def test_of_two_tables_the_one_that_is_read_is_named(root, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    pack(root, "valid_u")
    shutil.copy(root / "valid_u/meta_expressions.json", root / "valid_u/meta_expressions_v2.json")
    second = shutil.copytree(root, tmp_path / "second")
    (second / "valid_u/meta_expressions.json").unlink()
    note = "valid_u/meta_expressions.json is read, and not meta_expressions_v2.json"
    for source in (root, second):
        download("mevis", PublishedParams(kind="mevis", source=str(source)), tmp_path / "raw")
        assert (note in capsys.readouterr().out) == (source == root)
