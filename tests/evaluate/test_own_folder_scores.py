"""What only a user's folder has: absent objects, trivial predictors, and each case over time."""

import json
from pathlib import Path

import cv2
import numpy as np
import pandas as pd
import pytest
from fixtures.own_folder_fixture import make_squares, square
from fixtures.scored_datasets import OUT, masks_as_model, score
from fixtures.tiny_training import store_dataset
from PIL import Image

from losh.core.params import FolderParams
from losh.evaluate import bootstrap
from losh.evaluate.average_precision import Queries, average_precision
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.evaluate.oracles import trivial_objects
from losh.report.comparability import OTHER_SAMPLES, RunData

pytestmark = pytest.mark.integration

ROWS = ("a,the left square,1,test,", "a,the right square,2,test,", "bb,the square,1,test,")
WHOLE, FEW = (0, 1, 2, 3), (0, 2)


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_D", str(tmp_path / "sources/d"))


def prepare(masked: tuple[int, ...]) -> None:
    make_squares(Path("sources/d"), *ROWS, "ccc,a square,1,train,", masked=masked)
    store_dataset(Path.cwd(), Path("data"), "d", FolderParams(kind="folder"))


def given(masked: tuple[int, ...], false_in: int | None = None) -> Path:
    """Write the true masks as another method's; one frame may mask object 2 where it is absent."""
    for video, number, instance in (("a", 0, 1), ("a", 1, 2), ("bb", 0, 1)):
        (folder := Path("masks", video, str(number))).mkdir(parents=True, exist_ok=True)
        for t in masked:
            is_masked = instance == 1 or t in (0, false_in)
            Image.fromarray(square(instance) * np.uint8(255 * is_masked)).save(folder / f"{t}.png")
    return masks_as_model("masks")


def test_a_false_mask_costs_and_an_empty_one_is_right():
    prepare(FEW)
    right, wrong = score(given(FEW), pictures=3), score(given(FEW, false_in=2), pictures=3)
    assert (right["samples"], right["absent_samples"]) == (6, 1)
    assert right["mean_iou"] == right["overall_iou"] == right["right_object"] == 1
    assert wrong["mean_iou"] == wrong["overall_iou"] == round(5 / 6, 4)
    worst = json.loads((OUT / "cases/cases.json").read_text())[-1]
    assert (worst["text"], worst["frame"], worst["tiles"][-1]["iou"]) == ("the right square", 2, 0)
    earlier = RunData(samples=5), RunData({"test": "5 samples of 2 videos, 0"})
    assert all(OTHER_SAMPLES in RunData.of(right, {}).unlike(run) for run in earlier)


def test_a_network_is_scored_where_the_object_is_absent(untrained):
    prepare(FEW)
    for threshold, iou in ((0.0, 0), (1.0, 1)):  # all pixels, and none
        scores = score(untrained, threshold=threshold)
        table = pd.read_csv(OUT / "expressions.csv").query("instance == 2 and frame == 2")
        assert table["iou"].tolist() == [iou] and 0 <= scores["map_all_queries"] <= 1


def test_a_mask_of_an_absent_object_is_a_false_positive():
    found = Queries([0.5], [1.0])
    empty, false = (Queries([0.9], [iou], is_absent=True) for iou in (1.0, 0.0))
    assert average_precision([found, empty])["map_best_query"] == pytest.approx(1)
    assert average_precision([found, false])["map_best_query"] == pytest.approx(0.5)
    assert average_precision([false]) == {}


@pytest.mark.parametrize("masked", [WHOLE, FEW])
def test_the_largest_object_is_scored_as_a_model_that_masks_it(masked):
    prepare(masked)
    model = given(masked)
    for t in masked:  # of the two equal squares, the first
        Image.fromarray(square(1) * 255).save(f"masks/a/1/{t}.png")
    scores = score(model, trivial=True)
    largest = scores["trivial"]["largest_object"]
    assert largest == {key: scores[key] for key in largest} and largest["mean_iou"] < 1
    assert ("j_and_f" in largest) == (masked == WHOLE) and "random_object" in scores["trivial"]
    assert "trivial" not in score(model, trivial=False)


@pytest.mark.parametrize("masked", [WHOLE, FEW])
def test_the_random_object_is_the_mean_over_a_frames_objects(masked):
    """Frame 0 shows two squares. The later ones show only the first, which two sentences mean."""
    prepare(masked)
    chance = score(given(masked), trivial=True)["trivial"]["random_object"]
    later = len(masked) - 1
    right = 3 * 0.5 + 2 * later
    if masked == WHOLE:  # IoU counts only the frames that show the object
        assert chance["j"] == round(right / (3 * len(masked)), 4)
    frames = 3 + later * (2 if masked == WHOLE else 3)
    assert chance["mean_iou"] == chance["precision_at_90"] == round(right / frames, 4)
    assert chance["overall_iou"] == round(right / (3 * 1.5 + frames - 3), 4)


def test_a_trivial_predictor_takes_one_visible_object():
    areas = {"1": 5, "2": 9, "3": 0, "1+2": 14}
    assert trivial_objects(areas, ["1+2"]) == {"largest_object": ["2"], "random_object": ["1", "2"]}
    assert [*trivial_objects({"1": 0}, []).values()] == [[""], [""]]


def test_a_case_of_one_frame_has_its_sentence_s_course_and_worst_frame():
    prepare(FEW)
    score(given(FEW, false_in=2), pictures=6)
    cases = json.loads((OUT / "cases/cases.json").read_text())
    assert len(cases) == 6
    for case in cases:
        fails = case["text"] == "the right square"
        assert case["over_time"] == [[0, 1], [2, 0 if fails else 1]]
        assert case["absent"] == ([2] if fails else [])
        worst = [(tile["frame"], tile["iou"]) for tile in case["tiles"] if tile.get("worst")]
        assert worst == ([(2, 0)] if fails and case["frame"] == 0 else [])


def test_a_whole_video_s_case_has_its_course_and_its_worst_frame():
    prepare(WHOLE)
    model = given(WHOLE, false_in=3)
    Image.fromarray(square(2) * 255).save("masks/bb/0/1.png")
    scores = score(model, pictures=3)
    cases = {one["text"]: one for one in json.loads((OUT / "cases/cases.json").read_text())}
    case = cases["the right square"]
    assert case["over_time"] == [[0, 1], [1, 1], [2, 1], [3, 0]] and case["absent"] == [1, 2, 3]
    moments = [(tile["frame"], tile["iou"], tile["worst"]) for tile in case["tiles"]]
    assert moments == [(0, 1, False), (2, 1, False), (3, 0, True)]
    pictures = [cv2.imread(str(OUT / "cases" / tile["file"])).astype(int) for tile in case["tiles"]]
    redness = [(x[40:80, 160:200, 2] - x[40:80, 160:200, 1]).mean() for x in pictures]
    assert pictures[0].shape == (240, 320, 3) and redness[2] > redness[1] + 40
    plot = pd.read_csv("metrics/plots/d/precision.csv").set_index("threshold")["precision"]
    assert round(plot[0.9], 4) == scores["precision_at_90"] == round(8 / 9, 4)


@pytest.mark.parametrize("masked", [WHOLE, FEW])
@pytest.mark.usefixtures("two_clips_suffice")
def test_an_own_metric_may_be_called_visible_iou(masked, monkeypatch):
    prepare(masked)
    expected = score(given(masked))["mean_iou_interval"]
    monkeypatch.setitem(MASK_METRICS, "visible_iou", lambda mask, truth: 0.25)
    monkeypatch.setattr(bootstrap, "MEASURED", [*bootstrap.MEASURED, "losh_visible_iou"])
    scores = score(given(masked))
    assert (scores["visible_iou"], scores["mean_iou_interval"]) == (0.25, expected)
    table = pd.read_csv(OUT / "expressions.csv")
    assert {*table["visible_iou"]} == {0.25} and ("losh_visible_iou" in table) == (masked == WHOLE)


@pytest.mark.parametrize("video", ["bb", "ccc"])
def test_scores_on_a_model_s_masks_are_marked(video):
    prepare(FEW)
    table = pd.read_csv(path := "data/short_text/d.csv", dtype=str)
    table.assign(made_by=np.where(table["video"] == video, "losh_sam2", "")).to_csv(path)
    mark = "losh_sam2 made the true masks of 1 of 3 sentences" if video == "bb" else None
    assert score(given(FEW)).get("model_labelled") == mark
