"""RefCOCO, RefCOCO+ and RefCOCOg as published: a pickle of references, COCO's own polygons."""

import pickle

import cv2
import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error, reader_of, rewrite, video_named
from fixtures.drawn_clip import draw_clip
from fixtures.refcoco_fixture import CROWD, WITHOUT_AREA, make_refcoco

from losh.data.datasets.reader import reader_class

KINDS = ("refcoco", "refcoco_plus", "refcocog")
FIRST = "COCO_train2014_000000001000"


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    """Make the three datasets side by side."""
    root = tmp_path_factory.mktemp("refcoco") / "whole"
    for kind in KINDS:
        make_refcoco(root, kind)
    return root


def annotation(table, object_id):
    return next(one for one in table["annotations"] if one["id"] == object_id)


def test_an_image_is_a_video_of_one_frame_in_its_split(whole):
    videos = reader_of("refcoco", whole).videos()
    assert [(video.split, video.video[-4:]) for video in videos] == [
        ("testA", "1004"),
        ("testB", "1005"),
        ("train", "1000"),
        ("train", "1001"),
        ("train", "1002"),
        ("train", "1006"),  # referred to, and missing
        ("val", "1003"),
    ]
    assert all(video.annotated == (0,) and video.frame_names == () for video in videos)


def test_sentences_are_published_ones_with_ids_that_do_not_collide(whole):
    expressions = reader_of("refcoco", whole).expressions()
    texts = [one.text for one in expressions[:2]]
    assert texts == ["the red square", "the red square on the left"]
    assert len({one.expression_id for one in expressions}) == len(expressions)


def test_polygons_are_united_and_crowds_and_boxes_without_area_are_left_out(whole):
    reader = reader_of("refcoco", whole)
    masks = reader.masks(video_named(reader, FIRST[:-1] + "2"), 0)
    truth = draw_clip(2, 1).objects[0]
    assert list(masks) == ["21", "22"]
    np.testing.assert_array_equal(masks["21"], truth == 1)
    disc = truth == 2
    assert (masks["22"] & disc).sum() / (masks["22"] | disc).sum() > 0.85
    assert list(reader.masks(video_named(reader, FIRST), 0)) == ["1", "2"]
    referred = {one.instance for one in reader.expressions() if one.video == FIRST}
    assert referred == {"1", "2", str(CROWD), str(WITHOUT_AREA)}


def test_the_three_datasets_lie_side_by_side(root):
    for kind in KINDS:
        splits = {video.split for video in reader_of(kind, root).videos()}
        assert splits == set(reader_class(kind).splits)
    (root / "coco/refcoco+/refs(unc).p").unlink()
    assert reader_class("refcoco_plus").layout.missing(root) == ["coco/refcoco+/refs(unc).p"]


@pytest.mark.parametrize(
    "change",
    [
        lambda refs: [r for r in refs if r["split"] != "testB"],
        lambda refs: [refs[0] | {"split": "test"}, *refs[1:]],
        lambda refs: [*refs, refs[0] | {"image_id": 5}],
        lambda refs: [*refs, refs[0] | {"sentences": [{}]}],
        lambda refs: {"refs": refs},
    ],
)
def test_other_references_are_one_line(root, change):
    path = root / "coco/refcoco/refs(unc).p"
    path.write_bytes(pickle.dumps(change(pickle.loads(path.read_bytes())), 2))
    with one_line_error("refs(unc).p"):
        reader_of("refcoco", root).videos()


@pytest.mark.parametrize("content", ["[]", "{", "{}", '{"images": [{"id": 1000}]}'])
def test_another_instances_json_is_one_line(root, content):
    (root / "coco/refcoco/instances.json").write_text(content)
    with one_line_error("instances.json"):
        reader_of("refcoco", root).videos()


WITHOUT_A_MASK = {
    "no annotation": lambda table: table["annotations"].remove(annotation(table, 1)),
    "no segmentation": lambda table: annotation(table, 1).pop("segmentation"),
    "no polygon": lambda table: annotation(table, 1).update(segmentation=[[1, 2, 3, 4]]),
}


@pytest.mark.parametrize("change", WITHOUT_A_MASK.values(), ids=WITHOUT_A_MASK)
def test_an_annotation_without_a_mask_is_one_line(root, change):
    rewrite(root / "coco/refcoco/instances.json", change)
    reader = reader_of("refcoco", root)
    with one_line_error("instances.json", FIRST, "object 1"):
        reader.masks(video_named(reader, FIRST), 0)


def test_a_picture_of_another_size_than_its_annotations_is_one_line(root):
    cv2.imwrite(str(root / f"coco/train2014/{FIRST}.jpg"), np.zeros((24, 32, 3), np.uint8))
    reader = reader_of("refcoco", root)
    with one_line_error(f"{FIRST}.jpg", "24 x 32", "48 x 64"):
        reader.masks(video_named(reader, FIRST), 0)


def test_a_part_of_two_points_does_not_cost_the_object(root):
    def add_part(table):
        annotation(table, 1)["segmentation"].append([1, 2, 3, 4])

    rewrite(root / "coco/refcoco/instances.json", add_part)
    reader = reader_of("refcoco", root)
    mask = reader.masks(video_named(reader, FIRST), 0)["1"]
    np.testing.assert_array_equal(mask, draw_clip(0, 1).objects[0] == 1)


def test_the_images_may_lie_where_the_refer_api_has_them(root):
    (root / "coco/images/mscoco/images").mkdir(parents=True)
    (root / "coco/train2014").rename(root / "coco/images/mscoco/images/train2014")
    assert video_named(reader_of("refcoco", root / "coco"), FIRST).media.is_file()
