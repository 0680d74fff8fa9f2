"""CVAT's jobs, tasks and projects."""

import numpy as np
import pytest
from fixtures.cvat_exports import SIZE, TASK, polygon, run, track
from fixtures.dataset_fixtures import one_line_error
from fixtures.made_exports import coco, imported, put, stills
from PIL import Image


def test_only_the_frames_of_a_job_are_annotated_and_not_a_deleted_one(tmp_path):
    put(tmp_path / "v.mov", "a video")
    job = (
        "<start_frame>2</start_frame><stop_frame>14</stop_frame><frame_filter>step=3</frame_filter>"
    )
    found = run(tmp_path, f"<job>{job}</job>{SIZE}", track([2, 8, 11], outside=11))
    assert found.areas == {"v": {"2": {"0": 256}, "8": {"0": 256}, "11": {}, "14": {}}}
    assert (tmp_path / "mine/videos/v.mov").read_text() == "a video"


def test_a_project_numbers_frames_on_within_a_subset(tmp_path):
    tasks = [("a", "Train", (0, 1)), ("b", "Train", (2, 3)), ("c", "Validation", (0, 1))]
    meta = "".join(
        f"<task><id>{name}</id><size>2</size><subset>{subset}</subset>{SIZE}"
        f"<source>{name}.mp4</source></task>"
        for name, subset, _ in tasks
    )
    tracks = [
        track(frames, head=f'id="0" label="dog" task_id="{name}"') for name, _, frames in tasks
    ]
    found = run(tmp_path, f"<project><tasks>{meta}</tasks></project>", *tracks)
    assert [list(frames) for frames in found.areas.values()] == [["0", "1"]] * 3
    assert found.splits == {"a": "train", "b": "train", "c": "valid"}


@pytest.mark.parametrize(
    ("shape", "head", "area"),
    [
        (polygon(8, 14, 8, z=1), 'label="background"', 192),
        (polygon(8, 14, 8, z=-1), 'label="background"', 256),
        ('box xtl="8" ytl="14" xbr="16" ybr="22"', 'label="Background"', 192),
        (polygon(30), 'label="dog" group_id="1"', 512),
    ],
)
def test_holes_and_groups(tmp_path, shape, head, area):
    dog = track(head='id="0" label="dog" group_id="1"')
    found = run(tmp_path, TASK, dog, track(shape=shape, head=f'id="1" {head}'))
    assert found.areas["v"]["1"] == {"0": area}


def test_an_ellipse_turns_clockwise_and_other_shapes_are_counted(tmp_path):
    ellipse = 'ellipse cx="30" cy="24" rx="16" ry="4" rotation="45"'
    found = run(tmp_path, TASK, *(track(shape=shape) for shape in (ellipse, "box", "polyline")))
    mask = found.masks["0", "0"]
    assert mask.sum() == pytest.approx(np.pi * 64, rel=0.05) and mask[32, 38] and not mask[16, 38]
    assert "left out: box (2), polyline (2)" in found.notes


def test_saved_frames_stand_in_for_the_video(tmp_path):
    stills(tmp_path, ["images/frame_000000.PNG", "images/frame_000001.PNG"])
    assert run(tmp_path, TASK, track()).greys == {"v": [0, 1]}


def test_a_video_exported_as_images(tmp_path):
    put(tmp_path / "v.mp4", "a video")
    image = (
        f'<image id="1" name="frame_000001" width="64" height="48"><{polygon()} label="a"/></image>'
    )
    found = run(tmp_path, TASK, image)
    assert (found.areas, found.notes) == ({"v": {"1": {"a": 256}}}, "")


def test_tracks_on_images_need_these(tmp_path):
    export = "<task><size>3</size></task>", track([1, 2])
    with one_line_error("Save images"):
        run(tmp_path, *export)
    stills(tmp_path, [f"images/v/{t}.png" for t in (5, 6, 7)])
    assert run(tmp_path, *export).areas == {"v": {"5": {}, "6": {"0": 256}, "7": {"0": 256}}}


def test_a_colour_mask_is_not_its_own_frame(tmp_path):
    put(tmp_path / "labelmap.txt", "dog:9,0,0::\n")
    Image.new("RGB", (4, 4), (9, 0, 0)).save(tmp_path / "0.png")
    assert "not found" in imported("cvat", tmp_path).notes


def test_colour_masks_keep_their_instances(tmp_path):
    put(tmp_path / "labelmap.txt", "background:0,0,0::\npet:dog:9,0,0::\n")
    for folder, reds in ("SegmentationClass", [9, 9, 9, 5]), ("SegmentationObject", [1, 1, 2, 3]):
        (tmp_path / folder / "v").mkdir(parents=True)
        Image.fromarray(np.uint8([[[red, 0, 0] for red in reds]])).save(
            tmp_path / folder / "v/0.png"
        )
    found = imported("cvat", tmp_path)
    assert found.areas == {"v": {"0": {"pet:dog_1": 2, "pet:dog_2": 1}}}
    assert "labelmap.txt lacks (1)" in found.notes and not found.greys


@pytest.mark.parametrize("tool", ["coco", "cvat"])
def test_a_project_that_marks_no_end_of_a_video_is_refused_until_told(tmp_path, tool):
    names, widths = [f"frame_{t:06d}.png" for t in range(5)], [64, 64, 80, 80, 80]
    if tool == "coco":
        put(tmp_path / "annotations/instances_default.json", coco(names, width=widths))
    else:
        put(tmp_path / "labelmap.txt", "dog:9,0,0::\n")
        (tmp_path / "SegmentationClass").mkdir()
        for name, width in zip(names, widths, strict=True):
            Image.new("RGB", (width, 48), (9, 0, 0)).save(tmp_path / "SegmentationClass" / name)
    with one_line_error("several videos", "--one-task"):
        imported(tool, tmp_path)
    found = imported(tool, tmp_path, one_task=True)
    assert [len(frames) for frames in found.areas.values()] == [2, 3]
    assert "told apart by the sizes" in found.notes


def test_images_that_a_project_renamed_are_refused(tmp_path):
    put(tmp_path / "a.json", coco(["01.png", "02.png", "01_1.png", "02_1.png"]))
    with one_line_error("a second 01", "--one-task"):
        imported("coco", tmp_path)
    assert sum(map(len, imported("coco", tmp_path, one_task=True).areas.values())) == 4


@pytest.mark.parametrize(("order", "shown"), [("natural", "9"), ("lexicographical", "10")])
def test_the_order_of_unnamed_images_is_not_guessed(tmp_path, order, shown):
    export = "<task><size>2</size></task>", track([0])
    stills(tmp_path, ["images/v/9.png", "images/v/10.png"])
    with one_line_error("--order"):
        run(tmp_path, *export)
    assert [*run(tmp_path, *export, order=order).areas["v"]] == [shown]
