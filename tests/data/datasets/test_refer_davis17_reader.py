"""Refer-DAVIS17 as published: two encodings, three misspelt videos, dense palette masks."""

import numpy as np
import pytest
from fixtures.dataset_fixtures import (
    draw_clip,
    make_refer_davis17,
    one_line_error,
    reader_of,
    write_palette,
)

from losh.data.datasets.published.refer_davis17 import ENCODINGS

KIND = "refer_davis17"


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    return make_refer_davis17(tmp_path_factory.mktemp("davis") / "whole")


def test_splits_are_the_published_lists_of_which_val_alone_is_enough(root):
    videos = reader_of(KIND, root).videos()
    assert [(video.split, video.video) for video in videos] == [
        ("train", "classic-car"),
        ("train", "dogs-scale"),
        ("valid", "blackswan"),
        ("valid", "camel"),
        ("valid", "motorbike"),
    ]
    for video in videos:
        assert video.annotated == tuple(range(6)) and len(video.frame_names) == 6
    (root / "DAVIS/ImageSets/2017/train.txt").unlink()
    reader = reader_of(KIND, root)
    assert {video.split for video in reader.videos()} == {"valid"}
    assert [one.split for one in reader.expressions()] == ["valid"] * 24


def test_each_set_has_its_own_encoding_and_ids_and_misspelt_videos_their_expressions(whole):
    expressions = reader_of(KIND, whole).expressions()
    assert len(expressions) == 40
    for name in ENCODINGS:
        lines = [one for one in expressions if one.expression_set == name]
        assert all(one.text.endswith("café") for one in lines)
        assert lines[-1].text.startswith('the "green" disc'), "only outer quotation marks go"
        for video in ("classic-car", "dogs-scale", "motorbike", "camel"):
            ids = [(one.expression_id, one.instance) for one in lines if one.video == video]
            assert ids == [("0", "1"), ("1", "2")]


def test_masks_name_all_described_objects_and_void_stands_by_itself(root):
    reader = reader_of(KIND, root)
    video = reader.videos()[0]
    masks = reader.masks(video, 0)
    assert list(masks) == ["1", "2"] and not masks["2"].any()
    truth = draw_clip(0, 6).objects[3]
    truth[0] = 255
    write_palette(root / "DAVIS/Annotations_unsupervised/480p/classic-car/00003.png", truth)
    masks = reader.masks(video, 3)
    assert list(masks) == ["1", "2", "255"]
    for name, mask in masks.items():
        np.testing.assert_array_equal(mask, truth == int(name))


@pytest.mark.parametrize("line", ['camel "no object"', 'camels 1 "a video of neither list"'])
def test_a_wrong_line_is_named(root, line):
    path = root / "davis_text_annotations/Davis17_annot1.txt"
    path.write_text(f"{path.read_text()}{line}\n")
    with one_line_error("Davis17_annot1.txt:11"):
        reader_of(KIND, root).expressions()


def test_annotator_1_in_latin_1_is_an_error_and_not_a_wrong_letter(root):
    path = root / "davis_text_annotations/Davis17_annot1.txt"
    path.write_bytes(path.read_text("utf-8").encode("latin-1"))
    with one_line_error("Davis17_annot1.txt"):
        reader_of(KIND, root).expressions()
