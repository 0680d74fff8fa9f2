"""A folder of videos and a table of sentences; the dataset that it writes."""

import json
from pathlib import Path

import numpy as np
import pytest
from fixtures.predicted_dataset import SIZE, dataset_masks
from fixtures.scripted_model import known_mask
from fixtures.tiny_training import constant_flow, store_dataset, tiny_raw
from PIL import Image
from video_tool.predict.made_clips import picture, write_clip

from losh.core.configuration import check_params
from losh.core.params import FolderParams
from losh.data.datasets.folder import Reader
from losh.data.download.check_folder import Checked, _read_rows, check_folder
from losh.data.train_data import describe_train_data
from losh.train.training import train

TABLE = """Video;Expression;Split
walk;the ring;
walk.mp4;=the shy box, née;
walk;the ghost;
ride;two pieces;Val
"""
RUN = "clips --table t.csv --model losh_sam2"


@pytest.fixture(autouse=True)
def clips(scripted):
    Path("clips/ride").mkdir(parents=True)
    write_clip(Path("clips/walk.mp4"), [picture(*SIZE, t) for t in range(3)])
    for t in range(2):
        Image.fromarray(picture(*SIZE, t)).save(f"clips/ride/{t + 7}.jpg")
    Path("t.csv").write_text(TABLE, encoding="utf-8")


def test_the_dataset_passes_the_check_holds_the_masks_and_says_who_made_them(command, scripted):
    command(f"{RUN} --dataset d")
    assert scripted.loads == 1
    checked = check_folder(Path("d"))
    assert not checked.faults and checked.splits == {"ride": "valid", "walk": "train"}
    assert "4 sentences with model-made masks (losh_sam2); 1 of them" in "".join(checked.lines())
    assert "'=the shy box" in Path("d/expressions.csv").read_text(), "no formula"
    reader = Reader("d", "folder", Path("d"), checked.record())
    videos = {video.video: video for video in reader.videos()}
    assert len(reader.expressions()) == 4
    for one in reader.expressions():
        for t in range(checked.videos[one.video].num_frames):
            mask = reader.masks(videos[one.video], t)[one.instance]
            assert (mask == known_mask(one.text, SIZE, t)).all()


@pytest.mark.integration
def test_the_stages_train_on_the_dataset(command, tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "1")
    monkeypatch.setenv("LOSH_TINY", str(tmp_path / "d"))
    write_clip(Path("clips/walk.mp4"), [picture(*SIZE, t) for t in range(6)])
    command(f"{RUN} --dataset d")
    data = tmp_path / "data"
    store_dataset(tmp_path, data, "tiny", FolderParams(kind="folder"))
    constant_flow(data)
    describe_train_data(["tiny"], data / "train_data.json", data)
    raw = tiny_raw({"tiny": {"kind": "folder"}}, train__epochs=1, train__validation_fraction=0.0)
    summary = train(check_params(raw), data / "model", tmp_path, data, tmp_path / "scratch")
    assert summary["loss"]["total"] > 0


def test_only_what_changed_or_is_missing_is_done_again(command, scripted):
    def done(options=""):
        scripted.clips.clear()
        command(f"{RUN} --dataset d --matte 'out/{{video}}.mp4' --masks m {options}")
        return [Path(name).stem for name in scripted.clips]

    assert done() == ["walk", "ride"] and len(list(Path("m/ride").iterdir())) == 2
    assert done() == [] and scripted.loads == 1
    Path("out/ride.mp4").unlink()
    assert done() == ["ride"]
    Path("t.csv").write_text(TABLE.replace("the ring", "a ring"), encoding="utf-8")
    assert done() == ["walk"]
    assert done("--threshold 0.4") == ["walk", "ride"]
    texts = [row.expression for row in _read_rows(Path("d"), Checked())]
    assert len(texts) == 5 and {"a ring", "the ring"} < {*texts}


def test_corrected_masks_and_rows_are_kept(command):
    command(f"{RUN} --dataset d")
    masks, table = Path("d/masks/walk.json"), Path("d/expressions.csv")
    masks.write_text(corrected := json.dumps(json.loads(masks.read_text()) | {"0": {}}))
    table.write_text(table.read_text().replace("made_by", "made_by,remark"))
    table.write_text(table.read_text().replace("the ring,1,train,losh_sam2", "a ring,1,train,,ok"))
    said = command(f"{RUN} --dataset d --threshold 0.4", 1)
    assert "walk.json exists, and was edited" in said.err and "1 masked" in said.out
    assert masks.read_text() == corrected and "a ring,1,train,,ok" in table.read_text()


def test_it_goes_on_past_broken_videos_and_names_them(command):
    Path("clips/cut.mp4").write_text("no video")
    write_clip(Path("outside.mp4"), [picture(*SIZE, 0)])
    rows = "cut,a box\nwlak,a box\n../outside,a box\nride,?!\nwalk,a box\n"
    Path("t.csv").write_text(f"video,sentence\n{rows}")
    said = command(f"{RUN} --masks m --dataset d", 1)
    assert [line.split(": ")[1] for line in said.err.splitlines()] == [
        *("cut.mp4", "wlak", "../outside", "ride")
    ]
    assert "(walk?)" in said.err and "1 masked, 0 done before, 4 failed" in said.out
    assert [path.name for path in Path("m").glob("[!.]*")] == ["walk"]
    assert not check_folder(Path("d")).faults


def test_sentences_without_a_table_are_for_every_video(command):
    Path("clips/walk.mp4").rename("clips/walk.v2.mp4")
    Image.fromarray(picture(*SIZE, 0)).save("clips/cover.jpg")
    for said in ("2 masked, 0 done", "0 masked, 2 done"):  # an output is not taken for a video
        words = "clips ring --cutout c --coco '{video}.json' -o 'clips/{video}-drawn.mp4'"
        assert said in command(words).out
    assert {*map(str, Path().glob("c/*/*.png"))} >= {"c/ride/7.png", "c/walk_v2/00002.png"}
    assert Path("walk.v2.json").is_file()


def test_a_dataset_can_be_filled_in_place_and_clip_by_clip(command, scripted):
    Path("d").mkdir()
    Path("clips").rename("d/videos")
    Path("t.csv").rename("d/expressions.csv")
    for _ in range(2):
        command("d/videos --table d/expressions.csv --dataset d")
    assert len(scripted.clips) == 2
    command("d/videos/ride 'a box' --dataset d")
    rows = [
        (row.expression, row.split)
        for row in _read_rows(Path("d"), Checked())
        if row.video == "ride"
    ]
    assert rows == [("two pieces", "valid"), ("a box", "valid")]
    assert not check_folder(Path("d")).faults
    write_clip(Path("walk.mp4"), [picture(*SIZE, 5)])
    assert "another video" in command("walk.mp4 ring --dataset d", 1).err


@pytest.mark.parametrize(
    ("words", "table", "named"),
    [
        (f"{RUN} -o o.mp4", TABLE, "o/{video}.mp4"),
        (f"{RUN} --cutout '{{video}}.mp4'", TABLE, "transparency"),
        (f"{RUN} ring --masks m", TABLE, "both"),
        (f"{RUN} --masks m", "clip,text\n", "t.csv:1"),
        (f"{RUN} --masks m", "video,expression,split\nwalk,a,tset\n", "t.csv:2"),
        ("clips ring --masks m --pick 1", TABLE, "one clip"),
        ("clips t.csv --masks m", TABLE, "--table t.csv"),
        ("clips --masks m", TABLE, "no sentence"),
        ("clips/walk.mp4 --table t.csv --masks m", TABLE, "not a folder"),
    ],
)
def test_a_mistake_is_one_line_before_any_work(command, scripted, words, table, named):
    Path("t.csv").write_text(table, encoding="utf-8")
    (line,) = command(words, 1).err.splitlines()
    assert named in line and not scripted.loads and len(list(Path().iterdir())) == 2


@pytest.mark.parametrize(
    ("video", "part", "t"), [("walk.mp4", "--start 2", 2), ("ride", "--end 1", 0)]
)
def test_a_part_replaces_only_its_own_frames_and_sentences(command, monkeypatch, video, part, t):
    command(f"clips/{video} ring pieces ghost box --dataset d")
    wanted = dataset_masks(Path(video).stem)
    other = known_mask("ring", SIZE, 5)
    monkeypatch.setattr("fixtures.scripted_model.known_mask", lambda *_: other)
    said = command(f"clips/{video} ghost pieces {part} --dataset d").err
    assert said.count("note") == said.count("got the same mask") == 1
    wanted["ghost"][t] = wanted["pieces"][t] = other
    np.testing.assert_equal(dataset_masks(Path(video).stem), wanted)


def test_one_clip_needs_its_name_in_no_other_output(command):
    command("clips/walk.mp4 ring --masks 'm/{video}' -o drawn.mp4")
    assert Path("drawn.mp4").is_file() and len([*Path("m/walk").glob("*.png")]) == 3


def test_parts_add_up(command):
    for words in ("ring shy --start 1 --end 2", "shy ring --start 2", "ring shy --end 1"):
        command(f"clips/walk.mp4 {words} --dataset d")
    wanted = {text: {t: known_mask(text, SIZE, t) for t in range(3)} for text in ("ring", "shy")}
    np.testing.assert_equal(dataset_masks(), wanted)


def test_a_part_leaves_edited_masks_protected_and_joins_a_group(command):
    command("clips/walk.mp4 ring pieces --dataset d")
    masks, table = Path("d/masks/walk.json"), Path("d/expressions.csv")
    masks.write_text(json.dumps(json.loads(masks.read_text()) | {"0": {}}))
    table.write_text(table.read_text() + "walk,both,1+2,train,\n")
    wanted = dataset_masks()
    command("clips/walk.mp4 both --start 2 --dataset d --overwrite")
    wanted["both"][2] = known_mask("box", SIZE, 2)
    np.testing.assert_equal(dataset_masks(), wanted)
    assert "was edited" in command("clips/walk.mp4 ring --dataset d", 1).err


def test_a_new_sentence_gets_the_recording_of_its_video(command):
    command("clips/walk.mp4 ring --dataset d")
    header, row = (table := Path("d/expressions.csv")).read_text().splitlines()
    table.write_text(f"{header},recording\n{row},Monday\n")
    command("clips/walk.mp4 box --dataset d")
    assert [row.split(",")[-1] for row in table.read_text().splitlines()[1:]] == ["Monday"] * 2


def test_a_name_that_the_table_cannot_hold_is_refused_before_any_work(command, scripted):
    video = Path("clips/walk.mp4").rename("caf\udce9.mp4")
    assert "UTF-8" in command(f"{video} ring --dataset d", 1).err and not scripted.loads


def test_a_table_that_is_not_unicode_is_never_rewritten_or_misread(command, scripted):
    text = "video,expression,split\r\nwalk,the ring at 90°,train\r\n"
    Path("d").mkdir()
    Path("d/expressions.csv").write_bytes(text.encode("cp1252"))
    assert "CSV UTF-8" in command("clips/walk.mp4 shy --dataset d", 1).err
    assert Path("d/expressions.csv").read_bytes() == text.encode("cp1252")
    Path("dos.csv").write_bytes(text.encode("cp850"))
    assert "CSV UTF-8" in command("clips --table dos.csv --masks out", 1).err and not scripted.loads
