"""COCO as tools write it: videos, the order of frames, objects, and what is left out."""

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.made_exports import SIZE, coco, imported, instance, put, square, stills


@pytest.mark.parametrize(
    ("names", "columns", "videos"),
    [
        ("v/ff3a4169-f_0.png v/12345678-f_1.png v/ac66777d__f_2.png", {}, {"v": [0, 1, 2]}),
        ("v/20240101-9.png v/20240102-1.png", {}, {"v": [0, 1]}),
        ("v/c_10-00-58.png v/c_10-00-59.png v/c_10-01-00.png", {}, {"v": [0, 1, 2]}),
        ("c1_0.png c1_1.png c2_0.png c2_1.png", {}, {"c1": [0, 1], "c2": [2, 3]}),
        ("v/z.png v/a.png", {"video_id": [0, 0], "frame_id": [0, 1]}, {"v": [0, 1]}),
        ("v/1.png v/2.png", {"video_id": [0, 1]}, {"v_0": [0], "v_1": [1]}),
        ("v/0.0.png v/0.25.png v/0.5.png", {}, {"v": [0, 1, 2]}),
        ("v/1.bmp v/2.tif", {}, {"v": [0, 1]}),
    ],
)
def test_frames_are_sorted_into_videos(tmp_path, names, columns, videos):
    stills(tmp_path, names.split())
    put(tmp_path / "a.json", coco(names.split(), **columns))
    assert imported("coco", tmp_path).greys == videos


@pytest.mark.parametrize(
    ("listed", "file"),
    [
        ("images\\0.png", "images/0.png"),
        ("C:\\me\\walk\\0.jpg", "JPEGImages/walk/0.png"),
        ("0.PNG", "images/default/0.png"),
        ("../../media/upload/3/ab12cd34-my_0.png", "frames/my 0.png"),
    ],
)
def test_frames_are_found_where_the_export_holds_them(tmp_path, listed, file):
    stills(tmp_path, ["ride/0.png", "masks/0.png", file])
    put(tmp_path / "annotations/a.json", coco([listed]))
    assert list(imported("coco", tmp_path, "annotations/a.json").greys.values()) == [[2]]


def test_the_frame_of_another_video_is_not_taken(tmp_path):
    stills(tmp_path, ["ride/0.png"])
    put(tmp_path / "a.json", coco(["walk/0.png"]))
    assert "videos/walk: not found" in imported("coco", tmp_path).notes


def test_roboflow_deals_frames_out_to_splits(tmp_path):
    for split, stems in ("train", "a_mp4-0 a_mp4-2"), ("valid", "a_mp4-1 b_mp4-0 b_mp4-1"):
        names = [f"{stem}_jpg.rf.{9 - t}f.jpg" for t, stem in enumerate(stems.split())]
        stills(tmp_path / split, names)
        put(tmp_path / split / "_annotations.coco.json", coco(names))
    found = imported("coco", tmp_path)
    assert (
        found.splits == {"a": "train", "b": "valid"} and "a has frames in train and" in found.notes
    )
    assert list(found.areas["a"]) == ["a_mp4-0", "a_mp4-1", "a_mp4-2"]


def test_subsets_that_both_count_from_0_are_two_videos(tmp_path):
    stills(tmp_path, ["images/Train/frame_000000.png", "images/Test/frame_000000.png"])
    for subset in "Train", "Test":
        put(tmp_path / f"annotations/instances_{subset}.json", coco(["frame_000000.png"]))
    found = imported("coco", tmp_path)
    assert {found.splits[v]: grey for v, grey in found.greys.items()} == {"train": [0], "test": [1]}


@pytest.mark.parametrize(
    ("key", "join", "areas"),
    [
        ("instance_id", False, {"0": 256, "dog_255": 64}),
        ("id", False, {"dog_1": 256, "dog_2": 64}),
        ("id", True, {"dog": 320}),
    ],
)
def test_two_objects_of_one_label(tmp_path, key, join, areas):
    shapes = {0: square(), 255: square(40, side=8)}
    rows = [instance(t, shapes[n], **{key: n}) for t, n in ((0, 0), (0, 255), (1, 255), (1, 0))]
    put(tmp_path / "a.json", coco(["v/0.png", "v/1.png"], rows))
    found = imported("coco", tmp_path, join_labels=join)
    assert found.areas["v"] == {"0": areas, "1": areas}
    assert ("matched by position" in found.notes) == ("dog_1" in areas)


def test_a_box_in_youtube_vis_is_no_empty_frame(tmp_path):
    row = {"id": 1, "video_id": 1, "segmentations": [[square()], None, None]}
    video = {"id": 1, "file_names": ["v/0.png", "v/1.png", "v/2.png"], **SIZE}
    rows = [row | {"bboxes": [None, [1, 1, 5, 5], None]}]
    put(tmp_path / "a.json", {"videos": [video], "annotations": rows})
    found = imported("youtube-vis", tmp_path)
    assert found.areas["v"] == {"0": {"1": 256}, "2": {}} and "box (1)" in found.notes


@pytest.mark.parametrize(
    ("exports", "said"),
    [
        ([coco(["0.png"], width=[100_000], height=[100_000])], "100000 x 100000"),
        ([coco(["0_jpg.rf.a1.jpg", "0_jpg.rf.b2.jpg"])], "without augmentation"),
        ([coco(["0.png"]), coco(["0.png"])], "Name one exported file"),
        ([coco(["0.png", "1.bmp"])], "does not decode"),
    ],
)
def test_a_refusal_leaves_nothing(tmp_path, exports, said):
    stills(tmp_path, ["0.png"])
    put(tmp_path / "1.bmp", "no picture")
    for number, export in enumerate(exports):
        put(tmp_path / f"{number}.json", export)
    before = set(tmp_path.iterdir())
    with one_line_error(said):
        imported("coco", tmp_path)
    assert set(tmp_path.iterdir()) == before
