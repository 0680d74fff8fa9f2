"""A2D-Sentences as published: transposed masks, the copied row, subsets, files that are broken."""

import h5py
import numpy as np
import pytest
from fixtures.dataset_fixtures import (
    COPIED_VIDEO,
    SIZE,
    draw_clip,
    make_a2d,
    one_line_error,
    reader_of,
    video_named,
)

from losh.core.media.decoding import as_rows_first

TEXT = "text_annotations/a2d_annotation.txt"
MASKS = "text_annotations/a2d_annotation_with_instances"


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    return make_a2d(tmp_path_factory.mktemp("a2d") / "whole", short_queries=True)


def test_videos_have_their_split_and_their_frames_from_zero(root):
    listed = root / "Release/videoset.csv"
    listed.write_text("\n".join(reversed(listed.read_text().splitlines())))
    videos = reader_of("a2d_sentences", root).videos()
    assert [(video.split, video.video) for video in videos] == [
        ("test", "a-0003=_x"),
        ("test", "a-0004=_x"),
        ("train", COPIED_VIDEO),
        ("train", "a-0001=_x"),
        ("train", "a-0002=_x"),
        ("train", "gone0"),  # listed, and missing; a video that nobody described is not listed
    ]
    existing = [video for video in videos if video.media.exists()]
    assert len(existing) == 5 and all(video.annotated == (2, 5, 8) for video in existing)


def test_frames_and_masks_are_those_of_the_clip(whole):
    reader = reader_of("a2d_sentences", whole)
    video, clip = video_named(reader, COPIED_VIDEO), draw_clip(0, 12)
    frames = [frame for frame, _ in reader.frames(video)]
    assert len(frames) == 12
    for frame, truth in zip(frames, clip.frames, strict=True):
        assert frame.dtype == np.uint8 and frame.shape == (*SIZE, 3)
        # Lossy, but not another frame, and not BGR.
        assert abs(frame.astype(int) - truth).mean() < 8
    masks = reader.masks(video, 5)
    assert list(masks) == ["1", "2"]
    for instance, mask in masks.items():
        np.testing.assert_array_equal(mask, clip.objects[5] == int(instance))
    single = reader.masks(video_named(reader, "a-0001=_x"), 2)  # without a first axis
    assert list(single) == ["1"]
    np.testing.assert_array_equal(single["1"], draw_clip(1, 12).objects[2] == 1)


def test_both_orientations_of_masks_are_read():
    mask = np.zeros((6, 9), bool)
    mask[1, 7] = True
    np.testing.assert_array_equal(as_rows_first(mask, 6, 9, "x.h5"), mask)
    np.testing.assert_array_equal(as_rows_first(mask.T, 6, 9, "x.h5"), mask)
    square = np.triu(np.ones((5, 5), bool))
    np.testing.assert_array_equal(as_rows_first(square, 5, 5, "x.h5"), square.T)
    # An odd size fits its rounded video; 48 x 49 can be read either way, and the exact match wins.
    assert as_rows_first(np.ones((63, 48), bool), 48, 64, "x.h5").shape == (48, 64)
    upright = np.triu(np.ones((48, 49), bool))
    np.testing.assert_array_equal(as_rows_first(upright, 48, 49, "x.h5"), upright)


def test_the_copied_row_is_dropped_and_a_fourth_column_is_the_short_text(whole):
    expressions = reader_of("a2d_sentences", whole).expressions()
    assert len(expressions) == 10
    first, second = (one for one in expressions if one.video == COPIED_VIDEO)
    assert (first.instance, first.expression_id) == ("1", "0")
    assert (second.instance, second.expression_id) == ("2", "1")
    assert second.text == 'a "green" disc, which is rolling'
    assert {one.short_text for one in expressions} == {"the red square", "the green disc"}


def test_an_unquoted_comma_and_an_unmatched_quotation_mark_do_no_harm(root):
    rows = ("video_id,instance_id,query", "x,1,a dog, barking", 'x,2,"a cat', "y,1,a \u2028 bird")
    (root / TEXT).write_text("\n".join(rows), "utf-8")
    texts = [one.text for one in reader_of("a2d_sentences", root).expressions()]
    assert texts == ["a dog, barking", "a cat", "a \u2028 bird"]


@pytest.mark.parametrize("ids", [[2, 1], [2, 1, 2]], ids=["surplus", "twice"])
def test_an_id_takes_its_first_mask_and_other_masks_stay_without_a_sentence(root, ids):
    stored = np.zeros((4, *SIZE[::-1]), np.uint8)  # the last has no pixel
    for i in range(3):
        stored[i, 10 * i : 10 * i + 5] = 1
    with h5py.File(root / MASKS / COPIED_VIDEO / "00003.h5", "w") as file:
        file["instance"], file["reMask"] = ids, stored[: 6 - len(ids)]
    reader = reader_of("a2d_sentences", root)
    masks = reader.masks(video_named(reader, COPIED_VIDEO), 2)
    assert list(masks) == ["2", "1", "unnamed_2"]
    np.testing.assert_array_equal(list(masks.values()), stored[:3].transpose(0, 2, 1))


def test_a_broken_mask_file_names_itself(root):
    reader = reader_of("a2d_sentences", root)
    video = video_named(reader, COPIED_VIDEO)
    path = root / MASKS / COPIED_VIDEO / "00003.h5"
    path.write_bytes(path.read_bytes()[:-500])
    with one_line_error("00003.h5"):
        reader.masks(video, 2)
    path.unlink()
    with one_line_error("00003.h5"):
        reader.masks(video, 2)
    for shape in ((2, 30, 48), (1, 64, 48), (1, 2, 64, 48)):
        with h5py.File(path, "w") as file:
            file["instance"], file["reMask"] = [1, 2], np.zeros(shape, np.uint8)
        with one_line_error("00003.h5"):
            reader.masks(video, 2)


@pytest.mark.parametrize(
    ("name", "text", "place"),
    [
        ("Release/videoset.csv", "a,1,0,1,48,64,12,3\n", "videoset.csv:1"),
        ("Release/videoset.csv", "a,1,0,1,48,64,12,3,2\n", "videoset.csv:1"),
        (TEXT, "video_id,query\n", "instance_id"),
        (TEXT, "video_id,instance_id,query\nx,1\n", "a2d_annotation.txt:2"),
        (TEXT, "video_id,instance_id,query\nx,one,y\n", "a2d_annotation.txt:2"),
        (TEXT, "video_id,instance_id,query,short_query\nx,1,y,z,w\n", "a2d_annotation.txt:2"),
    ],
)
def test_a_malformed_table_names_file_and_line(root, name, text, place):
    (root / name).write_text(text)
    with one_line_error(place):
        reader_of("a2d_sentences", root).expressions()
