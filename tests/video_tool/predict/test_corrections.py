"""`losh predict` with a model that can be corrected: candidates, --pick, --box, nothing fits."""

import re
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import cv2
import numpy as np
import pytest
from fixtures.two_halves import TwoHalves, half

import losh
from losh.cli import main
from losh.video_tool.predict.candidate_picture import GAP, SIDE
from losh.video_tool.predict.settings import DEFAULT_MODEL

LEFT, RIGHT = half((64, 80), False), half((64, 80), True)
TOP = half((80, 64), False).T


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
    assert "MovingShapes" in run("--masks m", ["a square"])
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
    assert tracker.followed == [[losh.Prompt(5, box=(50, 1.5, 80, 64))]] and not tracker.searches


def test_a_box_needs_no_tagger(place, monkeypatch):
    monkeypatch.delattr("losh.short_text.shorten.shorten")
    main(["predict", str(place / "clip"), "a dog that runs", "--masks=m", "--box=50,0,60,9"])
    assert masks("m").any()


def test_each_sentence_has_its_own_correction(run):
    run("--masks m --pick 1 --pick auto --box auto --box 50,0,60,9", ["a unicorn", "a dog"])
    assert (masks("m/1") == LEFT).all() and (masks("m/2") == RIGHT).all()


def test_several_picks_give_their_union(run):
    assert re.search(r"2, 1\b.*0\.30, 0\.70", run("--masks m --pick 2,1,2"))
    assert masks("m").all()


def test_boxes_and_points_in_several_frames_are_one_object(run, tracker):
    printed = run("--masks m --box 1:2,2,9,9 --point 4:70,5 --exclude 4:70,60")
    assert "1 box and 2 points in frames 1, 4" in printed and not tracker.searches
    assert tracker.followed == [
        [
            losh.Prompt(1, box=(2, 2, 9, 9)),
            losh.Prompt(4, point=(70, 5)),
            losh.Prompt(4, point=(70, 60), exclude=True),
        ]
    ]
    assert (masks("m") == TOP).all()


@pytest.mark.parametrize(
    ("options", "wanted"),
    [
        ("--exclude 3,60", LEFT & TOP),
        ("--pick 2 --exclude 3,60", RIGHT & TOP),
        ("--pick 1 --point 70,5", LEFT | RIGHT),
        ("--pick 1 --pick 2", LEFT | RIGHT),
    ],
)
def test_points_correct_the_models_choice_or_the_picks(run, options, wanted):
    run(f"--masks m {options}")
    assert (masks("m") == wanted).all()


@pytest.mark.parametrize("options", ["pep", "ep", "epe", "pepe"])
@pytest.mark.parametrize("number", ["", "1="])
def test_points_count_in_the_order_in_which_they_are_typed(run, tracker, options, number):
    names = {"p": "--point", "e": "--exclude"}
    run("--masks m --pick 1 " + " ".join(f"{names[one]} {number}70,5" for one in options))
    assert [one.exclude for one in tracker.followed[0][1:]] == [one == "e" for one in options]
    assert masks("m")[0][5, 70] == (options[-1] == "p")


def test_a_number_gives_a_correction_to_one_of_several_sentences(run):
    run("--masks m --point 2=70,5 --exclude 2=1:3,60", ["a dog", "a cat"])
    assert (masks("m/1") == LEFT).all() and (masks("m/2") == RIGHT & TOP).all()


def test_in_a_part_frames_count_as_in_the_whole_clip(run, tracker):
    assert "in frame 4" in run("--masks m --start 3 --point 4:70,5")
    assert tracker.followed == [[losh.Prompt(1, point=(70, 5))]] and len(masks("m")) == 3


def test_an_inverse_is_corrected_by_its_object(run):
    run("--masks m --pick 2", ["everything except the dog"])
    assert (masks("m") == LEFT).all()


def test_the_background_is_all_but_the_sure_people_and_animals(run, place, tracker, monkeypatch):
    propose = tracker.propose

    def detected(video, sentences):
        """The left half is a doubtful person, the right one a sure animal; neither ranks first."""
        found = propose(video, sentences)
        confidences = {"a person": (0.4, 0.1), "an animal": (0.2, 0.9)}
        for i, ranking in enumerate(found):
            pairs = zip(ranking.options, confidences[ranking.sentence], strict=True)
            options = [replace(one, regions=(SimpleNamespace(confidence=c),)) for one, c in pairs]
            found[i] = replace(ranking, options=options)
        return found

    monkeypatch.setattr(tracker, "propose", detected)
    assert "--invert" in run("--masks m", ["the background"])
    assert (masks("m") == LEFT).all()
    assert (losh.load("losh_sam2").segment(place / "clip", "the background") == LEFT).all()


@pytest.mark.parametrize(
    "sentences",
    [["everything except the dog"], ["the background", "a dog"], ["a dog", "all but the cat"]],
)
def test_the_library_reads_inverses_as_the_command_does(run, place, sentences):
    run("--masks m", sentences)
    wanted = [masks(folder) for folder in (["m"] if len(sentences) == 1 else ["m/1", "m/2"])]
    model = losh.load("losh_sam2")
    found = model.segment(place / "clip", sentences, short=sentences)
    assert np.array_equal(found, wanted) and (found == RIGHT).all((1, 2, 3)).any()
    rankings = model.candidates(place / "clip", sentences, short=sentences)
    assert len(rankings) == len(sentences) and "except" not in rankings[0].sentence


def test_a_close_call_is_named_unless_the_user_picked(run, monkeypatch):
    assert "0.30" not in run("--masks m")
    monkeypatch.setattr(
        "losh.video_tool.predict.corrections.CLOSE", 0.4
    )  # the scores are 0.7 and 0.3
    assert re.search(r"\b2\b.*0\.30.*--candidates", run("--masks m"))
    assert "0.30" not in run("--masks m --pick 1")


def test_what_nothing_fits_is_said_and_has_empty_masks(run):
    printed = run("--masks m --candidates c.png", ["a unicorn", "a ghost", "a dog"])
    assert printed.count("nothing fits") == 2 and printed.count("no object was found") == 1
    assert [masks(f"m/{n}").mean() for n in (1, 2, 3)] == [0, 0, 0.5]
    assert len(re.findall(r"nearest is candidate 1 .*--pick 1", printed)) == 1


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--pick 3", "1 to 2"),
        ("--pick 0", "from 1"),
        ("--pick two", "two"),
        ("--pick 1,", "1,3"),
        ("--pick 1,3", "1 to 2"),
        ("--pick 2=1", "from 1 to 1"),
        ("cat --short=cat --point 3,3", "--point 2=3,3"),
        ("--point 80,3", "80 x 64"),
        ("--point 3,3 --exclude 0:3,-1", "80 x 64"),
        ("--point 0.5,0.5", "pixels"),
        ("--exclude 3", "X,Y"),
        ("--start 2 --point 1:3,3", "2 to 5"),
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
