"""Exports with null labels, beyond a limit, or of pictures in no order."""

import shlex

import numpy as np
import pytest
from fixtures.cvat_exports import SIZE, TASK, run, track
from fixtures.dataset_fixtures import one_line_error
from fixtures.made_exports import coco, imported, put
from PIL import Image

from losh.cli import main
from losh.video_tool.predict.marks import marked_png

BACKWARDS = "<stop_frame>3</stop_frame><frame_filter>step=-1</frame_filter>"


@pytest.mark.parametrize(("nulled", "sentence"), [("name", "object 1"), ("category_id", "object")])
def test_a_label_of_null_is_no_word(tmp_path, nulled, sentence):
    data = coco(["1.png"])
    for row in (*data["categories"], *data["annotations"]):
        row |= {nulled: None}
    put(tmp_path / "a.json", data)
    imported("coco", tmp_path)
    assert f",{sentence}," in (tmp_path / "mine/expressions.csv").read_text()


@pytest.mark.parametrize("names", ["beach garden street", "beach_1 garden_1 street_1", "dog cat_2"])
def test_pictures_without_a_counter_are_not_taken_for_a_video(tmp_path, names):
    put(tmp_path / "a.json", coco([f"{name}.png" for name in names.split()]))
    with one_line_error("--stills", "--videos"):
        imported("coco", tmp_path)
    assert len(imported("coco", tmp_path, stills=False).areas) == 1


@pytest.mark.parametrize("form", ["t{}_ch1.png", "well_A1_T{:03d}_z0.png", "frame{}_cam2.png"])
def test_a_count_of_time_may_stand_within_a_name(tmp_path, form):
    put(tmp_path / "a.json", coco([form.format(t) for t in (10, 2, 1)]))
    (frames,) = imported("coco", tmp_path).areas.values()
    assert {f"{name}.png" for name in frames} == {form.format(t) for t in (1, 2, 10)}


@pytest.mark.parametrize(("tool", "model"), [("yolo", "sam3"), ("label-images", "losh predict")])
def test_a_models_labels_stay_marked(tmp_path, tool, model):
    put(tmp_path / "data.yaml", "names: [dog]\nmade_by: sam3")
    put(tmp_path / "labels/a.txt", "0 .1 .1 .9 .1 .9 .9")
    (tmp_path / "labels/a.png").write_bytes(marked_png(np.eye(16, dtype=np.uint16)))
    (tmp_path / "images").mkdir()
    Image.new("RGB", (16, 16)).save(tmp_path / "images/a.png")
    assert {row.made_by for row in imported(tool, tmp_path).rows} == {model}


def test_the_printed_command_keeps_a_folders_name(tmp_path, capsys):
    put(tmp_path / "a.json", coco(["1.png"]))
    folder = str(tmp_path / "my clips (2)")
    main(["import-masks", "coco", str(tmp_path / "a.json"), folder])
    assert shlex.split(capsys.readouterr().out.splitlines()[-1])[2] == folder


@pytest.mark.parametrize(
    "parts",
    [
        (f"<task><size>1000001</size>{SIZE}</task>", track()),
        (TASK, track([0, 1_000_001])),
        (f"<task><start_frame>2000000</start_frame>{BACKWARDS}{SIZE}</task>", track()),
        (TASK, "<a>" * 100 + "</a>" * 100),
    ],
    ids=["size", "frame", "backwards", "nesting"],
)
def test_an_xml_beyond_a_limit_is_one_line(tmp_path, parts):
    with one_line_error("annotations.xml", "limit"):
        run(tmp_path, *parts)


@pytest.mark.parametrize(
    ("tool", "name", "content"),
    [
        ("label-studio", "a.json", "[" * 101 + "]" * 101),
        ("yolo", "data.yaml", "names: " + "[" * 101 + "]" * 101),
    ],
)
def test_a_file_that_is_nested_too_deep_is_one_line(tmp_path, tool, name, content):
    put(tmp_path / name, content)
    with one_line_error(name, "limit"):
        imported(tool, tmp_path)


def test_an_endless_outline_is_one_line(tmp_path):
    data = coco(["1.png"])
    data["annotations"][0]["segmentation"] = [[0, 0, 6000, 1] * 500]
    put(tmp_path / "a.json", data)
    with one_line_error(tmp_path.name, "limit"):
        imported("coco", tmp_path)
