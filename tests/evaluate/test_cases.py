"""The pictures of an evaluation: which cases, and what each picture shows."""

import json

import cv2
import numpy as np
import pytest
from fixtures.tiny_training import tiny_params

from losh.core.media.drawing import COLOUR
from losh.evaluate.cases import choose
from losh.evaluate.evaluation import evaluate
from losh.evaluate.overlays import TRUTH, draw_masks, enlarged
from losh.evaluate.setup import ExpressionRow
from losh.report.dataset import read_cases


def row(video: str, iou: float) -> ExpressionRow:
    return ExpressionRow(video, "", f"{iou}", "1", 0, 1, "a disc", "a disc", 0.5, iou=iou)


def chosen(rows: list[ExpressionRow], count: int) -> list[tuple[str, str, float]]:
    return [(group, one.video, one.quality) for group, one in choose(rows, count)]


def test_each_group_has_its_own_cases_of_different_videos():
    rows = [row(video, i / 20) for i, video in enumerate("aaabcdefghijklmnopqrr")]
    assert chosen(rows, 6) == [
        ("best", "r", 1.0),
        ("best", "q", 0.9),
        ("median", "i", 0.5),
        ("median", "h", 0.45),
        ("worst", "a", 0.0),
        ("worst", "b", 0.15),
    ]


def test_the_worst_cases_are_of_the_worst_videos_however_many_samples_tie():
    ious = {video: [0, 0.8, 0.9, 1] for video in "abcdefgh"} | {"y": [0, 0.1], "z": [0.3, 0.3]}
    rows = sorted((row(video, x) for video in ious for x in ious[video]), key=lambda x: x.iou)
    assert chosen(rows, 6)[-2:] == [("worst", "y", 0), ("worst", "z", 0.3)]


def test_a_strip_shows_frames_truth_and_each_stream(copied_data, tmp_path, untrained):
    params = tiny_params(evaluate__rule="mean").evaluate
    evaluate("tiny", params, copied_data, tmp_path / "metrics", untrained)
    out = copied_data / "evaluate" / "tiny"
    folder = out / "cases"
    written = json.loads((folder / "cases.json").read_text())
    assert [one["group"] for one in written] == ["best", "worst"]
    for case in written:
        names = [tile["name"] for tile in case["tiles"]]
        drawn = [name for name in names if not name.startswith("frame")]
        assert drawn == ["truth", "long", "short", "joint"]
        by_name = dict(zip(names, case["tiles"], strict=True))
        assert by_name["joint"]["iou"] == case["quality"]  # the mask that was scored
        pictures = {name: cv2.imread(str(folder / tile["file"])) for name, tile in by_name.items()}
        assert {max(picture.shape) for picture in pictures.values()} == {320}
        green, red = (pictures["truth"][..., channel].astype(int) for channel in (1, 2))
        assert (green - red).max() > 60
    assert {group: len(found) for group, found in read_cases(folder).items()} == {
        "best": 1,
        "worst": 1,
    }
    qualities = sorted(path.name[:5] for path in (out / "pictures").glob("*.jpg"))
    assert qualities == sorted(f"{case['quality']:.3f}" for case in written)


@pytest.mark.parametrize("colour", [TRUTH, COLOUR, (0, 0, 0), (255, 255, 255)])
def test_equal_masks_show_both_outlines_on_a_small_frame_of_any_colour(colour):
    frame, mask = np.full((90, 120, 3), colour, np.uint8), np.zeros((90, 120), bool)
    mask[30:60, 40:80] = True
    picture = draw_masks(enlarged(frame), mask, mask)
    assert picture.shape == (360, 480, 3)
    black, across_the_left_edge = (0, 0, 0), [tuple(pixel) for pixel in picture[180, 157:167]]
    assert across_the_left_edge == [black, *[TRUTH] * 4, black, *[COLOUR] * 3, black]


def test_the_groups_are_in_order_with_few_videos():
    for videos in ("aaaaaabbb", "abbbbbbbbbbb", "aabbcccccccccc", "abab", "ab", "a"):
        rows = [row(video, i / 20) for i, video in enumerate(videos)]
        for count in (2, 6, 9):
            cases = chosen(rows, count)
            assert len(set(cases)) == min(count, len(rows))
            ranked = [group for group, _, _ in sorted(cases, key=lambda case: -case[2])]
            assert ranked == sorted(ranked)  # best, median, worst
