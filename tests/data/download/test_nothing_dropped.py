"""No mask, frame or file of a user's is dropped or replaced without a word."""

import json

import numpy as np
import pytest
from fixtures.own_folder_fixture import clip_of, make_own_folder
from PIL import Image

from losh.commands.contact_sheet import write_sheets
from losh.data.download.check_folder import check_folder
from losh.errors import UserError


@pytest.fixture
def own(tmp_path):
    return make_own_folder(tmp_path / "own")


def faults(own):
    return [fault.text() for fault in check_folder(own).faults]


def test_masks_in_two_forms_are_a_fault(own):
    for name in ("walk", "ride"):
        Image.fromarray(np.uint8(clip_of(name).objects[0])).save(own / f"masks/{name}.png")
    assert faults(own) == [
        "masks/ride.json: and ride.png both exist; keep one",
        "masks/walk: and walk.png both exist; keep one",
    ]


def test_a_frame_given_twice_in_run_lengths_is_a_fault(own):
    first = json.dumps(json.loads((file := own / "masks/ride.json").read_text())["1"])
    file.write_text(f'{{"1": {first}, "1": {{}}}}')
    assert faults(own) == ["masks/ride.json: has the key '1' twice in one place; keep one"]


def test_a_frame_of_another_format_is_a_fault_unless_it_is_there_twice(own):
    frame = Image.fromarray(clip_of("ride").frames[0])
    frame.save(own / "videos/ride/1.tif")
    frame.save(own / "videos/ride/preview.gif")
    assert not faults(own)
    frame.save(own / "videos/ride/3.bmp")
    (fault,) = faults(own)
    assert fault.startswith("videos/ride: holds 1 picture(s)") and "3.bmp" in fault


def test_a_sheet_replaces_only_a_sheet(own, tmp_path, monkeypatch):
    monkeypatch.setattr("losh.commands.contact_sheet.ROWS", 2)
    checked, sheet, second = check_folder(own), tmp_path / "a.png", tmp_path / "a-2.png"
    Image.new("RGB", (8, 8)).save(second)
    with pytest.raises(UserError, match=r"a-2\.png exists"):
        write_sheets(own, checked, sheet)
    assert not sheet.exists() and Image.open(second).size == (8, 8)
    second.unlink()
    assert write_sheets(own, checked, sheet) == write_sheets(own, checked, sheet) == [sheet, second]


def test_an_empty_folder_is_no_second_form_of_masks(own):
    (own / "masks/ride").mkdir()
    assert not faults(own)
