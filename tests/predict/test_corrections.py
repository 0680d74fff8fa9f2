"""`losh predict` with a model that can be corrected: candidates, --pick, --box, nothing fits."""

from pathlib import Path

import cv2
import numpy as np
import pytest
from fixtures.two_halves import TwoHalves, half

import losh
from losh.cli import main
from losh.predict.candidate_picture import GAP, SIDE
from losh.predict.settings import DEFAULT_MODEL

LEFT, RIGHT = half((64, 80), False), half((64, 80), True)


@pytest.fixture(autouse=True)
def tracker(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return TwoHalves(monkeypatch)


@pytest.fixture
def run(place, capsys):
    def run(options, sentences=("a dog",)):
        shorts = [f"--short={text}" for text in sentences]
        main(["predict", str(place / "clip"), *sentences, *shorts, *options.split()])
        return capsys.readouterr().out

    return run


def masks(folder):
    return np.stack([cv2.imread(str(path), -1) > 0 for path in Path(folder).glob("*.png")])


def test_without_a_model_it_takes_losh_sam2_and_names_the_download_first(run):
    printed = run("--masks m")
    assert printed.index("losh_sam2") < printed.index("1,200 MB") < printed.index("1 of 2")
    assert (masks("m") == LEFT).all()


def test_a_trained_model_is_the_default_except_for_corrections(run, place, capsys):
    DEFAULT_MODEL.parent.mkdir(parents=True)
    DEFAULT_MODEL.symlink_to(place / "model.safetensors")
    assert "MovingShapes" in run("--masks m")
    assert "candidate 2 of 2" in run("--masks m --pick 2")
    with pytest.raises(SystemExit) as stop:
        run(f"--masks m --pick 1 --model {DEFAULT_MODEL}")
    assert "losh_sam2" in f"{stop.value}{capsys.readouterr().err}"
    assert (masks("m") == RIGHT).all()


def test_the_picture_shows_the_candidates_in_order_and_needs_no_tracking(run, tracker):
    run("--candidates c.png")
    row, step = cv2.imread("c.png")[-200:-GAP], (SIDE + GAP) // 2
    first_left, first_right, second_left, second_right = (
        row[:, i * step : (i + 1) * step].mean() for i in range(4)
    )
    assert first_left > 1.5 * first_right and second_right > 1.5 * second_left
    assert tracker.followed == []


def test_a_box_needs_neither_a_search_nor_its_weights(run, tracker):
    assert "150 MB" in run("--masks m --box 5:50,1.5,80,64")
    assert tracker.followed == [losh.Prompt(5, box=(50, 1.5, 80, 64))] and not tracker.searches


def test_each_sentence_has_its_own_correction(run):
    run("--masks m --pick 1 --pick auto --box auto --box 50,0,60,9", ["a unicorn", "a dog"])
    assert (masks("m/1") == LEFT).all() and (masks("m/2") == RIGHT).all()


def test_several_picks_give_their_union(run):
    assert "candidates 2, 1 of 2, scores 0.30, 0.70" in run("--masks m --pick 2,1,2")
    assert masks("m").all()


def test_what_nothing_fits_is_said_and_has_empty_masks(run):
    printed = run("--masks m --candidates c.png", ["a unicorn", "a ghost", "a dog"])
    assert printed.count("nothing fits") == 2 and printed.count("no object was found") == 1
    assert [masks(f"m/{n}").mean() for n in (1, 2, 3)] == [0, 0, 0.5]


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--pick 3", "1 to 2"),
        ("--pick 0", "from 1"),
        ("--pick two", "two"),
        ("--pick 1,", "1,3"),
        ("--pick 1,3", "1 to 2"),
        ("--pick 1 --pick 2", "each sentence"),
        ("--pick 1 --box 0,0,9,9", "both"),
        ("--box 1,2,3", "LEFT,TOP"),
        ("--box 0,0,nan,9", "LEFT,TOP"),
        ("--box 0.1,0.1,0.5,0.5", "pixels"),
        ("--box 6:0,0,9,9", "0 to 5"),
        ("--box 0,0,81,9", "80 x 64"),
        ("--box 9,9,5,5", "empty"),
        ("--refine crf", "sam2"),
    ],
)
def test_a_wrong_correction_is_one_line_and_leaves_nothing(run, capsys, options, named):
    with pytest.raises(SystemExit) as stop:
        run(f"-o o.mp4 --masks m --candidates c.png {options}")
    (line,) = capsys.readouterr().err.splitlines()
    assert named in line and stop.value.code == 1
    assert list(Path().iterdir()) == []


def test_the_library_tracks_a_candidate_and_a_point(place):
    model, clip = losh.load("losh_sam2"), place / "clip"
    (ranking,) = model.candidates(clip, "a dog", short="a dog")
    *_, last = model.track(clip, [ranking.pick(2), losh.Prompt(0, point=(3, 3))])
    assert np.array_equal(last.masks, [RIGHT, LEFT])
