"""Outputs of release 0.18.0 have no manifest, and are still told from edited ones.

That release wrote outputs_of_0_18.zip: `ALONE` and `BATCH` with the scripted model, and `CORRECTED`
with `TwoHalves`, before and after `clips/walk.mp4 dog --pick 2`. The clip's date was 0.
"""

import os
import shutil
from pathlib import Path

import pytest
from fixtures.output_edits import relabel, repaint, retype, trim
from fixtures.two_halves import TwoHalves

from losh.cli import main

ALONE = {
    "-o o.mp4": ("o.mp4", trim),
    "--masks m": ("m/00001.png", repaint),
    "--label-images l.tif": ("l.tif", relabel),
    "--scores s.json": ("s.json", retype),
    "--tracks t.csv": ("t.csv", retype),
    "--yolo y": ("y/labels/train/frame_000001.txt", Path.unlink),
    "--dataset d": (
        "d/expressions.csv",
        lambda path: path.write_text(path.read_text().replace("ring,1", "ring,2")),
    ),
}
BATCH = {
    "--coco all.json": ("all.json", retype),
    "--yolo all": ("all/tracks/train/walk_frame_000001.txt", Path.unlink),
}
CORRECTED = "clips dog --short=dog --dataset picked --coco picked.json --masks picked_masks"


@pytest.fixture(autouse=True)
def outputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.unpack_archive(Path(__file__).with_name("outputs_of_0_18.zip"))
    os.utime("clips/walk.mp4", (0, 0))


@pytest.mark.parametrize("option", ALONE | BATCH)
def test_an_unedited_output_is_replaced(command, option):
    for _ in range(2):
        command(f"clips/walk.mp4 ring {option}")


@pytest.mark.parametrize("option", ALONE | BATCH)
def test_an_edited_output_stays(command, option):
    name, edit = (ALONE | BATCH)[option]
    edit(Path(name))
    assert " edited" in command(f"clips/walk.mp4 ring {option}", 1).err


def test_a_batch_keeps_a_correction(monkeypatch, capsys):
    model = TwoHalves(monkeypatch)
    main(["predict", *CORRECTED.split()])
    assert capsys.readouterr().out.count("are kept") == 3 and not model.searches
