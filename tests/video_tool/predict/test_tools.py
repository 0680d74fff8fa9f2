"""Datumaro, Label Studio's converter and Ultralytics read a batch's labels.

They are installed into an environment of their own, which borrows torch from this one.
"""

import json
import os
import subprocess
import sysconfig
import venv
from pathlib import Path

import pytest
from fixtures.scripted_model import known_mask
from video_tool.predict.made_clips import picture, write_clip

pytestmark = [pytest.mark.slow, pytest.mark.weekly]
TOOLS = ("datumaro==1.13.12", "label-studio-sdk==2.1.2", "ultralytics==8.4.190")
READER = Path(__file__).parents[2] / "fixtures" / "read_labels.py"
SIZE = (48, 64)
TABLE = """video,expression,split,class
walk,the ring,train,hoop
walk,the shy box,train,box
ride,two pieces,valid,bits
"""
CLASSES = {
    "train/walk_frame_000000": ["box", "hoop"],
    "train/walk_frame_000001": ["hoop"],
    "val/ride_frame_000000": ["bits"],
    "val/ride_frame_000001": ["bits"],
}


@pytest.fixture(scope="module")
def read(tmp_path_factory):
    place = tmp_path_factory.mktemp("tools")
    venv.create(place, symlinks=True)
    (site,) = place.glob("lib/*/site-packages")
    (site / "borrowed.pth").write_text(sysconfig.get_path("purelib"))
    python = place / "bin" / "python"
    words = [python, "-m", "pip", "install", "--no-compile", *TOOLS]
    if (done := subprocess.run(words, capture_output=True, text=True)).returncode:
        pytest.skip(f"the tools cannot be installed: {done.stderr[-300:]}")
    (place / "Ultralytics").mkdir()
    (place / "Ultralytics" / "Arial.ttf").touch()  # else it is downloaded
    variables = os.environ | {"YOLO_CONFIG_DIR": str(place), "YOLO_OFFLINE": "1"}

    def read(tool, file):
        done = subprocess.run([python, READER, tool, file], env=variables, capture_output=True)
        assert done.returncode == 0, done.stderr.decode()[-3000:]
        return json.loads(done.stdout.splitlines()[-1])

    return read


@pytest.fixture(autouse=True)
def labels(command):
    Path("clips").mkdir()
    for name in ("walk", "ride"):
        write_clip(Path(f"clips/{name}.mp4"), [picture(*SIZE, t) for t in range(2)])
    Path("t.csv").write_text(TABLE)
    command("clips --table t.csv --coco annotations/mask.json --yolo y")
    command("clips --table t.csv --coco annotations/polygon.json --polygons")


@pytest.mark.parametrize("kind", ["mask", "polygon"])
def test_datumaro_reads_one_shape_with_a_track_for_each_object(read, kind):
    Path("images").mkdir()
    items = read("datumaro", f"annotations/{kind}.json")
    tracks = [{one["track_id"] for one in items[name.split("/")[1]]} for name in CLASSES]
    assert tracks == [{1, 2}, {1}, {3}, {3}]
    (ring,) = items["walk_frame_000001"]
    assert (ring["type"], ring["area"]) == (kind, known_mask("ring", SIZE, 1).sum())
    assert ring.get("keyframe", False) == (kind == "polygon")


def test_label_studio_converts_the_polygons(read):
    tasks = read("label_studio", "annotations/polygon.json")
    for task, (name, classes) in zip(tasks, CLASSES.items(), strict=True):
        values = [one["value"] for one in task["annotations"][0]["result"]]
        assert sorted(one["polygonlabels"][0] for one in values if "points" in one) == classes
        assert task["data"]["image"].endswith(f"{name.split('/')[1]}.jpg")


def test_ultralytics_loads_both_splits_with_a_mask_for_each_object(read):
    found = read("ultralytics", "y/data.yaml")
    assert found == {name: [classes, len(classes)] for name, classes in CLASSES.items()}
