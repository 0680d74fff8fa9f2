"""Inputs and outputs that may not be read, and the modes of new outputs."""

import shutil
from pathlib import Path

import pytest
from fixtures.permissions import WAYS, closed, each_closing, umask
from PIL import Image
from video_tool.predict.made_clips import picture, write_clip

from losh.core.runtime.hashes import content_digest
from losh.video_tool.predict.settings import DEFAULT_MODEL

ASK = "'the ring' --model losh_sam2"


@pytest.fixture(autouse=True)
def clips(scripted):
    for name in ("ride", "run"):
        Path("clips", name).mkdir(parents=True)
        for t in range(2):
            Image.fromarray(picture(48, 64, t)).save(f"clips/{name}/{t}.png")
    write_clip(Path("clips/walk.mp4"), [picture(48, 64, t) for t in range(2)])


def assert_named(path, said):
    (line,) = [line for line in said.err.splitlines() if line.startswith("error")]
    assert str(path) in line and "Permission denied" in line and "Errno" not in line


@pytest.mark.parametrize("name", ["ride", "walk.mp4"])
def test_a_closed_clip_or_frame_fails_alone_and_in_a_batch(name, command):
    for path, way in each_closing(f"clips/{name}"):
        with closed(path, way):
            assert_named(path, command(f"clips/{name} {ASK} --masks one", 1))
            assert_named(path, command(f"clips {ASK} --masks all", 1))
        assert not Path("one").exists() and len([*Path("all").glob("*/")]) == 2
        shutil.rmtree("all")


def test_unrelated_closed_paths_stop_nothing(command):
    Path("clips/lost+found").mkdir()
    Path("clips/ride/notes.txt").touch()
    with closed("clips/lost+found"), closed("clips/ride/notes.txt", "link"):
        assert "3 masked" in command(f"clips {ASK} --masks all").out


def test_a_closed_working_folder_stops_nothing(command, monkeypatch, tmp_path):
    Path("home").mkdir()
    monkeypatch.chdir("home")
    with closed("."):
        command(f"{tmp_path}/clips/ride 'the ring' --masks {tmp_path}/one")
    assert len([*tmp_path.glob("one/*.png")]) == 2


@pytest.mark.parametrize("way", WAYS[:2])
def test_a_closed_folder_in_an_output_keeps_it_whole(way, command):
    command(run := f"clips/ride {ASK} --masks one --overwrite")
    Path("one/mine").mkdir()
    Path("one/mine/work.txt").touch()
    before = content_digest(Path("one"))
    with closed("one/mine", way):
        assert_named("one", command(run, 1))
    assert content_digest(Path("one")) == before


@pytest.mark.parametrize(
    ("option", "part"),
    [("--dataset", "expressions.csv"), ("--dataset", "masks/ride.json"), ("--yolo", "data.yaml")],
)
def test_a_closed_part_of_an_output_is_not_replaced(option, part, command):
    command(f"clips {ASK} {option} out")
    with closed(path := Path("out", part), "link"):
        said = command(f"clips 'the box' --model losh_sam2 {option} out", 1)
        assert path.is_symlink() and "Permission denied" in said.err


def test_a_closed_model_is_not_replaced_by_the_pretrained_one(command):
    DEFAULT_MODEL.parent.mkdir(parents=True)
    DEFAULT_MODEL.touch()
    with closed(DEFAULT_MODEL.parent):
        assert_named(DEFAULT_MODEL, command("clips/ride 'the ring' --masks one", 1))


@pytest.mark.parametrize("mask", [0o077, 0o002], ids=oct)
def test_outputs_obey_the_umask(mask, command):
    with umask(mask):
        outputs = "-o out/a.mp4 --masks out/m --yolo out/y --dataset out/d --tracks out/t.csv"
        command(f"clips/ride {ASK} {outputs}")
    modes = {(path.is_dir(), path.stat().st_mode & 0o777) for path in Path("out").rglob("*")}
    assert modes == {(True, 0o777 & ~mask), (False, 0o666 & ~mask)}
