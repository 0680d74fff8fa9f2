"""A batch gives one YOLO dataset and one COCO file; a video replaces only its own labels."""

import json
import os
import shutil
from pathlib import Path

import pytest
import yaml
from fixtures.scripted_model import known_mask
from PIL import Image
from pycocotools.coco import COCO
from video_tool.predict.made_clips import picture, write_clip

from losh.cli import main
from losh.data.download.check_folder import check_folder

SIZE = (48, 64)
TABLE = """video,expression,split,class
walk,the ring,train,hoop
walk,the shy box,train,
ride,a ring,valid,hoop
cat.png,two pieces,test,bits
"""
RUN = "clips --table t.csv --model losh_sam2 --yolo y --coco c.json"
WANTED = {
    "train/walk_frame_000000": ["hoop", "the shy box"],
    "train/walk_frame_000001": ["hoop"],
    "train/walk_frame_000002": ["hoop", "the shy box"],
    "val/ride_7": ["hoop"],
    "val/ride_8": ["hoop"],
    "test/cat": ["bits"],
}


@pytest.fixture(autouse=True)
def clips(scripted):
    Path("clips/ride").mkdir(parents=True)
    write_clip(Path("clips/walk.mp4"), [picture(*SIZE, t) for t in range(3)])
    for name in ("ride/7.jpg", "ride/8.jpg", "cat.png"):
        Image.fromarray(picture(*SIZE, 0)).save(f"clips/{name}")
    Path("t.csv").write_text(TABLE)


def labels():
    """Return split/frame -> its objects' classes, on which both formats must agree."""
    coco, names = COCO("c.json"), yaml.safe_load(Path("y/data.yaml").read_text())["names"]
    found = {
        f"{one['split'].replace('valid', 'val')}/{Path(one['file_name']).stem}": [
            coco.cats[row["category_id"]]["name"] for row in coco.imgToAnns[number]
        ]
        for number, one in coco.imgs.items()
    }
    assert [one["name"] for one in coco.cats.values()] == [*names.values()]
    assert {*names.values()} == {name for some in found.values() for name in some}
    assert {f"{f.parent.name}/{f.stem}" for f in Path("y").glob("images/*/*")} == {*found}
    for kind in ("labels", "tracks"):
        assert found == {
            f"{file.parent.name}/{file.stem}": [
                names[int(line.split()[0])] for line in file.read_text().splitlines()
            ]
            for file in Path("y", kind).glob("*/*")
        }
    return found


def test_a_batch_has_one_class_list_distinct_names_and_the_tables_splits(command):
    command(RUN)
    assert labels() == WANTED
    about = yaml.safe_load(Path("y/data.yaml").read_text())
    assert all(about[name] == f"images/{name}" for name in ("train", "val", "test"))
    coco = COCO("c.json")
    assert len(coco.anns) == 8 and not [*Path().rglob(".part-*")]
    tracks = {(coco.imgs[r["image_id"]]["video_id"], r["track_id"]) for r in coco.anns.values()}
    assert sorted(tracks) == [(1, 1), (1, 2), (2, 3), (3, 4)]
    assert (coco.annToMask(coco.anns[8]) == known_mask("pieces", SIZE, 0)).all()


@pytest.mark.parametrize(("path", "source"), [("c.json", "c.json"), ("'l/{video}.json'", "l")])
def test_splits_sentences_and_videos_survive_import_masks(command, path, source):
    command(RUN.replace("c.json", path))
    main(["import-masks", "coco", source, "mine"])
    checked = check_folder(Path("mine"))
    assert not checked.faults
    assert checked.splits == {"cat": "test", "ride": "valid", "walk": "train"}
    texts = {one.text for one in checked.expressions}
    assert texts == {"the ring", "the shy box", "a ring", "two pieces"}
    assert [len(video.masks) for video in checked.videos.values()] == [1, 2, 3]


def test_a_changed_row_redoes_its_video_and_leaves_no_trace(command, scripted):
    command(RUN)
    Path("t.csv").write_text(TABLE.replace("walk,the shy box,train,\n", "").replace("train", "val"))
    assert "1 masked, 2 done" in command(RUN).out
    moved = {f"val/walk_frame_00000{t}": ["hoop"] for t in range(3)}
    assert labels() == moved | {k: v for k, v in WANTED.items() if "walk" not in k}
    assert "3 done before" in command(RUN).out
    Path("c.json").unlink()
    assert "3 masked" in command(RUN).out and len(labels()) == 6


def test_one_clip_is_added_and_keeps_its_split_and_class(command):
    command(RUN)
    command("clips/ride 'a ring' 'a box' --yolo y --coco c.json --masks 'm/{video}'")
    assert labels() == WANTED | {f"val/ride_{n}": ["hoop", "a box"] for n in (7, 8)}
    assert "1 masked, 2 done" in command(RUN).out and labels() == WANTED


def test_nothing_is_lost_unasked(command):
    command(RUN)
    for output in ("--yolo y", "--coco c.json"):
        assert "frames 0 to 2" in command(f"clips/walk.mp4 ring --start 1 {output}", 1).err
        write_clip(Path("walk.mp4"), [picture(*SIZE, 5)])
        assert "another video" in command(f"walk.mp4 ring {output}", 1).err
        Image.fromarray(picture(*SIZE, 0)).save("ride_7.jpg")
        assert "has a frame" in command(f"ride_7.jpg ring {output}", 1).err
    assert "--overwrite" in command("clips/walk.mp4 ring --rle c.json", 1).err
    assert labels() == WANTED
    Path("t.csv").write_text(TABLE.replace("cat.png,two pieces,test,bits\n", ""))
    assert "earlier run's labels of cat" in command(RUN).err and labels() == WANTED


def test_edited_labels_stay_until_overwritten(command):
    command(RUN)
    label, data = Path("y/labels/val/ride_7.txt"), json.loads(Path("c.json").read_text())
    label.write_text("")
    Path("c.json").write_text(json.dumps(data | {"annotations": data["annotations"][1:]}))
    said = command(RUN).out
    assert said.count("are kept") == 2 and "3 done before" in said and not label.read_text()
    assert "were edited" in command("clips/ride ring --yolo y", 1).err
    assert "2 masked" in command(f"{RUN} --overwrite").out and labels() == WANTED
    Path("y/data.yaml").write_text(Path("y/data.yaml").read_text().replace("hoop", "loop"))
    assert "data.yaml" in command("clips/ride ring --yolo y", 1).err


def test_a_batch_replaces_one_clips_labels_but_not_a_strangers(command, scripted):
    Path("c.json").write_text("{}")
    (line,) = command(RUN, 1).err.splitlines()
    assert "c.json" in line and not scripted.loads
    command("clips/walk.mp4 ghost --yolo y --coco c.json --overwrite")
    command(RUN)
    assert labels() == WANTED


def test_a_path_with_the_videos_name_still_gives_a_dataset_for_each(command):
    command(RUN.replace("--yolo y", "--yolo 'y/{video}'"))
    assert Path("y/walk/labels/train/frame_000002.txt").is_file()
    assert yaml.safe_load(Path("y/ride/data.yaml").read_text())["val"] == "images/val"
    command(RUN)  # beside them
    assert labels() == WANTED and Path("y/ride/images/val/7.jpg").is_file()


def test_any_name_of_a_video_is_kept(command):
    for name in ("née v1.2", os.fsdecode(b"\xe9t\xe9")):
        shutil.copy("clips/walk.mp4", f"clips/{name}.mp4")
    for said in ("4 masked", "4 done before"):
        assert said in command("clips ring --yolo y --coco c.json").out
    assert len(labels()) == 11 and "train/née v1.2_frame_000002" in labels()
