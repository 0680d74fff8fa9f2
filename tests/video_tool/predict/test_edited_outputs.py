"""No command replaces an output that somebody has edited, or a dataset's other sentences."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest
from fixtures.output_edits import relabel, repaint, retype, trim
from fixtures.predicted_dataset import SIZE, dataset_masks
from fixtures.scripted_model import known_mask
from fixtures.tiny_training import tiny_params
from PIL import Image
from video_tool.predict.made_clips import picture, write_clip

from losh.core.runtime.hashes import content_digest
from losh.core.runtime.manifests import read_manifest
from losh.errors import UserError
from losh.video_tool.commands.flow import show_flow


@pytest.fixture(autouse=True)
def clips(scripted):
    Path("clips").mkdir()
    write_clip(Path("clips/walk.mp4"), [picture(*SIZE, t) for t in range(3)])


EDITS = [
    ("--coco {video}.json", "walk.json", retype),
    ("--scores {video}.json", "walk.json", retype),
    ("--rle {video}.json", "walk.json", lambda path: path.write_text(path.read_text()[:-1])),
    ("--tracks {video}.csv", "walk.csv", retype),
    ("--masks m/{video}", "m/walk/00001.png", repaint),
    ("--cutout c/{video}", "c/walk/00001.png", repaint),
    ("--label-images {video}.tif", "walk.tif", relabel),
    ("--matte {video}.mov", "walk.mov", trim),
    ("--matte {video}.webm", "walk.webm", trim),
    ("-o {video}.mp4", "walk.mp4", trim),
]


@pytest.mark.parametrize(("output", "name", "edit"), EDITS)
def test_an_edit_stays_until_it_is_overwritten(command, output, name, edit):
    path = Path(name)
    command(f"clips/walk.mp4 box {output}")
    command(f"clips ring {output}")  # an unedited one is replaced
    written = path.read_bytes()
    edit(path)
    edited = path.read_bytes()
    shutil.copy("clips/walk.mp4", "clips/ride.mp4")
    said = command(f"clips ring {output}").out
    assert "are kept" in said and "1 masked, 1 done" in said
    for words in ("clips/walk.mp4 ring", "clips box"):
        assert "was edited" in command(f"{words} {output}", 1).err
    assert path.read_bytes() == edited != written
    command(f"clips ring {output} --overwrite")
    assert path.read_bytes() != edited


def test_masks_stand_alone_and_outputs_move_with_their_folder(command):
    command("clips/walk.mp4 ring --masks out/m --coco out/c.json -o out/o.mp4")
    assert not [*Path("out/m").rglob(".*")]
    Image.open("out/m/00000.png").verify()  # which reads the chunks' checksums
    Path("out").rename("moved")
    command("clips/walk.mp4 box --masks moved/m --coco moved/c.json -o moved/o.mp4")
    shutil.copy("moved/o.mp4", "chosen.mp4")  # nothing tells whether the copy was edited
    assert "--overwrite" in command("clips/walk.mp4 ring -o chosen.mp4", 1).err


def test_masks_record_their_sentences(command):
    command("clips ring box --masks out/{video}")
    assert read_manifest(Path("out/walk")).sentences == {"1": "ring", "2": "box"}


def test_an_edited_table_of_all_videos_stays(command):
    for _ in range(2):
        command("clips ring --tracks all.csv")
    retype(table := Path("all.csv"))
    assert "was edited" in command("clips ring --tracks all.csv", 1).err
    assert "0.25" in table.read_text()


def test_labels_of_0_17_are_judged_by_their_receipt(command):
    batch, labels = "clips ring --coco {video}.json", Path("walk.json")
    command(batch)
    Path(".walk.json.sha256").unlink()
    assert "may hold your work" in command(batch, 1).err
    written = labels.read_text()
    Path(".walk.json.done").write_text(json.dumps({"output": content_digest(labels)}))
    retype(labels)
    assert "was edited" in command(batch, 1).err and "0.25" in labels.read_text()
    labels.write_text(written)
    assert "1 masked" in command(batch).out


@pytest.mark.parametrize("damage", ["", "[1]", '{"digests": 3}', '{"other": {}}'])
def test_a_damaged_manifest_protects_its_output(command, damage):
    command(run := "clips/walk.mp4 ring --rle r.json")
    Path(".r.json.sha256").write_text(damage)
    assert "--overwrite" in command(run, 1).err
    command(f"{run} --overwrite")
    command(run)


def test_edited_tracks_and_additions_in_shared_labels_stay(command):
    batch, labels = "clips ring box --coco c.json --yolo y", Path("c.json")
    command(batch)
    data = json.loads(labels.read_text())
    data["licenses"], data["info"]["year"], data["mine"] = [{"id": 1}], 2030, [1]
    data["categories"][0]["supercategory"] = "toy"
    labels.write_text(json.dumps(data))
    shutil.copy("clips/walk.mp4", "clips/ride.mp4")
    command(batch)
    command("clips/ride.mp4 ring --coco c.json --yolo y")  # other ids and classes are no edit
    data = json.loads(labels.read_text())
    assert (data["licenses"], data["info"]["year"], data["mine"]) == ([{"id": 1}], 2030, [1])
    assert data["categories"][0]["supercategory"] == "toy"
    data["annotations"][2]["track_id"] = 2
    labels.write_text(json.dumps(data))
    tracks = Path("y/tracks/train/walk_frame_000001.txt")
    tracks.write_text(tracks.read_text().replace(" 1\n", " 7\n"))
    for output in ("--coco c.json", "--yolo y"):
        assert "were edited" in command(f"clips/walk.mp4 ring {output}", 1).err
        command(f"clips/ride.mp4 box {output}")


def test_flow_replaces_only_its_own_video():
    clip, params = Path("clips/walk.mp4"), tiny_params(flow__model="dis").flow
    holiday = Path(shutil.copy(clip, "holiday.mp4"))
    with pytest.raises(UserError, match="--overwrite"):
        show_flow(clip, holiday, params)
    assert holiday.read_bytes() == clip.read_bytes()
    show_flow(clip, holiday, params, overwrite=True)
    show_flow(clip, holiday, params)


def masks_of(*sentences):
    return {text: {t: known_mask(text, SIZE, t) for t in range(3)} for text in sentences}


@pytest.mark.parametrize("source", ["clips/walk.mp4", "clips"])
def test_further_sentences_join_a_dataset(command, source):
    for sentences in ("ring", "pieces ghost", "box ring --overwrite"):
        command(f"{source} {sentences} --dataset d")
    np.testing.assert_equal(dataset_masks(), masks_of("ring", "pieces", "ghost", "box"))


def test_a_new_sentence_leaves_edited_masks_protected(command):
    command("clips/walk.mp4 ring --dataset d")
    masks, wanted = Path("d/masks/walk.json"), masks_of("ring", "box")
    masks.write_text(json.dumps(json.loads(masks.read_text()) | {"0": {}}))
    wanted["ring"][0][:] = False
    command("clips/walk.mp4 box --dataset d")
    np.testing.assert_equal(dataset_masks(), wanted)
    assert "was edited" in command("clips/walk.mp4 ring --dataset d", 1).err


@pytest.mark.parametrize(
    ("first", "second", "named"),
    [
        ("ring", "box --start 1", '"box" is absent from frames 0 '),
        ("ring --end 1", "box", '"ring" is absent from frames 1 to 2 '),
        ("ring box --end 2", "box --start 2", '"ring" is absent from frames 2 '),
    ],
)
def test_frames_that_were_not_searched_are_never_labelled(command, scripted, first, second, named):
    command(f"clips/walk.mp4 {first} --dataset d")
    before = content_digest(Path("d"))
    (line,) = command(f"clips/walk.mp4 {second} --dataset d", 1).err.splitlines()
    assert named in line and scripted.loads == 1 and content_digest(Path("d")) == before


def test_a_row_that_was_given_another_object_stays(command):
    command("clips ring box --dataset d")
    table = Path("d/expressions.csv")
    table.write_text(table.read_text().replace("ring,1", "ring,2"))
    assert "was edited" in command("clips ring box --dataset d --threshold 0.4", 1).err
    assert "ring,2" in table.read_text()


def test_rows_that_wait_for_their_masks_stay(command):
    Path("d").mkdir()
    Path("d/expressions.csv").write_text(table := "video,expression\nwalk,ring\nwalk,box\n")
    assert '"box"' in command("clips/walk.mp4 ring --dataset d", 1).err
    assert Path("d/expressions.csv").read_text() == table


@pytest.mark.parametrize(
    ("option", "name"),
    [("--masks", ".DS_Store"), ("--cutout", "Thumbs.db"), ("--yolo", "labels/train.cache")],
)
def test_a_folder_that_was_only_looked_at_is_not_edited(command, option, name):
    command(f"clips/walk.mp4 ring {option} out")
    Path("out", name).write_text("cached")
    command(f"clips/walk.mp4 shy {option} out")
    Path("out/notes.txt").write_text("mine")
    assert "out" in command(f"clips/walk.mp4 ring {option} out", 1).err
