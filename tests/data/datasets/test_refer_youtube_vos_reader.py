"""Refer-YouTube-VOS as published: sparse frames, palette masks, test videos in valid."""

import shutil

import numpy as np
import pytest
from fixtures.dataset_fixtures import (
    SIZE,
    draw_clip,
    make_refer_youtube_vos,
    one_line_error,
    reader_of,
    rewrite,
    video_named,
)
from PIL import Image

KIND = "refer_youtube_vos"
TABLE = "meta_expressions/train/meta_expressions.json"


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    return make_refer_youtube_vos(tmp_path_factory.mktemp("ytvos") / "whole")


def instances_of(reader, video):
    return [one.instance for one in reader.expressions() if one.video == video]


def test_every_fifth_frame_is_a_frame_of_ours(whole):
    reader = reader_of(KIND, whole)
    video = video_named(reader, "train000000")
    assert video.frame_names == tuple(f"{5 * t:05d}" for t in range(7))
    assert video.annotated == tuple(range(7))
    for (data, name), stem in zip(reader.frames(video), video.frame_names, strict=True):
        assert data == (video.media / f"{stem}.jpg").read_bytes() and name.endswith(f"{stem}.jpg")


def test_valid_is_valid_minus_test_without_masks_or_instances(root):
    # Even where the test set's frames lie in valid/JPEGImages, as in the published archive.
    (root / "valid/JPEGImages/hidden0").mkdir()
    reader = reader_of(KIND, root)
    valid = [video for video in reader.videos() if video.split == "valid"]
    assert [video.video for video in valid] == ["valid000000", "valid000001"]
    assert all(video.annotated == () and video.mask_files == () for video in valid)
    assert instances_of(reader, "valid000000") == [""] * 4
    (root / "meta_expressions/test/meta_expressions.json").unlink()
    assert "hidden1" in {video.video for video in reader_of(KIND, root).videos()}


def test_an_object_that_leaves_is_an_empty_mask_until_it_returns(whole):
    reader = reader_of(KIND, whole)
    assert instances_of(reader, "train000000") == ["1", "1", "2", "2"]
    truth = draw_clip(0, 7, absent={1: {2, 3, 4}}).objects
    for t in range(7):
        masks = reader.masks(video_named(reader, "train000000"), t)
        assert list(masks) == ["1", "2"] and masks["1"].any() == (t not in (2, 3, 4))
        for one, mask in masks.items():
            np.testing.assert_array_equal(mask, truth[t] == int(one))


def test_an_empty_mask_may_be_grey(root):
    Image.new("L", SIZE[::-1]).save(root / "train/Annotations/train000000/00005.png")
    reader = reader_of(KIND, root)
    masks = reader.masks(video_named(reader, "train000000"), 1)
    assert {name: mask.sum() for name, mask in masks.items()} == {"1": 0, "2": 0}


def test_valid_palette_masks_with_ids(tmp_path):
    root = make_refer_youtube_vos(tmp_path, train=1, valid_masks="palette", valid_ids=True)
    reader = reader_of(KIND, root)
    video = video_named(reader, "valid000000")
    assert video.annotated == tuple(range(7))
    np.testing.assert_array_equal(reader.masks(video, 3)["2"], draw_clip(0, 7).objects[3] == 2)
    assert instances_of(reader, "valid000000") == ["1", "1", "2", "2"]


def test_valid_masks_in_one_folder_an_expression(tmp_path):
    reader = reader_of(KIND, make_refer_youtube_vos(tmp_path, train=1, valid_masks="expressions"))
    video = video_named(reader, "valid000000")
    masks, truth = reader.masks(video, 2), draw_clip(0, 7).objects[2]
    assert instances_of(reader, "valid000000") == ["0", "1", "2", "3"]
    np.testing.assert_array_equal(masks["0"], truth == 1)
    np.testing.assert_array_equal(masks["2"], truth == 2)
    folder = tmp_path / "valid/Annotations/valid000000/3"
    (folder / "00010.png").unlink()
    files = video_named(reader, "valid000000").mask_files
    assert len(files) == len(video.mask_files) == 28, "a release would have it"
    with one_line_error("3/00010.png"):
        reader.masks(video, 2)
    shutil.rmtree(folder)  # such an expression has no truth
    assert instances_of(reader, "valid000000") == ["0", "1", "2", ""]
    assert list(reader.masks(video, 0)) == ["0", "1", "2"]


def test_folders_by_object_are_not_taken_for_those_of_expressions(tmp_path):
    make_refer_youtube_vos(tmp_path, train=1, valid_masks="expressions", valid_ids=True)
    for key in "03":  # 1 shows object 1, and 2 object 2
        shutil.rmtree(tmp_path / "valid/Annotations/valid000000" / key)
    reader = reader_of(KIND, tmp_path)
    video = video_named(reader, "valid000000")
    assert instances_of(reader, "valid000000") == ["1", "1", "2", "2"] and not video.partial
    np.testing.assert_array_equal(reader.masks(video, 2)["2"], draw_clip(0, 7).objects[2] == 2)


def test_frames_are_sorted_and_expressions_are_not(root):
    def reverse(table):
        entry = table["videos"]["train000000"]
        entry["frames"].reverse()
        entry["expressions"] = dict(reversed(entry["expressions"].items()))

    rewrite(root / TABLE, reverse)
    reader = reader_of(KIND, root)
    names = video_named(reader, "train000000").frame_names
    assert names == tuple(f"{5 * t:05d}" for t in range(7))
    ids = [one.expression_id for one in reader.expressions() if one.video == "train000000"]
    assert ids == ["3", "2", "1", "0"]


@pytest.mark.parametrize(
    "content",
    [
        "[]",
        "{",
        '{"videos": {"a": {"frames": []}}}',
        '{"videos": {"a": {"frames": [], "expressions": {"0": {}}}}}',
        '{"videos": {"a": {"frames": [], "expressions": {"0": {"exp": "x", "obj_id": "one"}}}}}',
    ],
)
def test_other_json_is_named(tmp_path, content):
    make_refer_youtube_vos(tmp_path, train=1, valid=1)
    (tmp_path / TABLE).write_text(content)
    with one_line_error(TABLE):
        reader_of(KIND, tmp_path).videos()
