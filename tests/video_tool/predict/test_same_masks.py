"""`losh predict` says when two sentences got the same mask."""

from pathlib import Path

import numpy as np
import pytest
from PIL import Image
from video_tool.predict.made_clips import picture

SIZE = (48, 64)


@pytest.fixture(autouse=True)
def clip(scripted):
    Path("clips/walk").mkdir(parents=True)
    for t in range(3):
        Image.fromarray(picture(*SIZE, t)).save(f"clips/walk/{t}.png")


def notes(said):
    return [line for line in said.err.splitlines() if "same mask" in line]


def test_equal_masks_are_named_but_not_empty_ones_or_those_of_some_frames(command):
    [note] = notes(command("clips/walk road ring ghost 'a ghost' sidewalk shy --masks m"))
    assert '"road" and "sidewalk"' in note and "1.00" in note


def test_a_table_gets_the_note_too(command):
    Path("t.csv").write_text("video,expression\nwalk,road\nwalk,sidewalk\n")
    assert len(notes(command("clips --table t.csv --masks m"))) == 1


@pytest.mark.parametrize(("start", "count"), [(2, 1), (10, 0)])
def test_nearly_equal_masks_count_but_not_a_part_of_the_other(command, monkeypatch, start, count):
    def known_mask(sentence, size, t):
        mask = np.zeros(size, bool)
        mask[5:9, start * (sentence == "sidewalk") : 40] = True
        return mask

    monkeypatch.setattr("fixtures.scripted_model.known_mask", known_mask)
    assert len(notes(command("clips/walk road sidewalk --masks m"))) == count
