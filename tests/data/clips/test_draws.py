"""Sizes, crops and sparse windows are drawn from the published ranges."""

from collections import Counter

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import tiny_params

from losh.core.media.resizing import InputSize, network_size
from losh.core.params import AugmentationParams
from losh.data.clips.augmentation import Box, box_of, draw_transform, sparse_window
from losh.data.clips.transform import Transform

SIDES = [288, 320, 352, 392, 416, 448, 480, 512]
USUAL = InputSize(360, 640, "pil_bilinear")


def transforms(count: int, box: Box | None = None, **params: object) -> list[Transform]:
    checked = AugmentationParams.model_validate(params)
    return [
        draw_transform((720, 1280), USUAL, checked, np.random.default_rng(seed), False, box)
        for seed in range(count)
    ]


def test_one_of_several_sizes_by_the_published_rule():
    found = Counter(t.size for t in transforms(800, short_sides=SIDES, long_side=640))
    assert found.keys() == {network_size(720, 1280, side, 640) for side in SIDES}
    assert abs(found[288, 512] - 100) < 35
    assert abs(found[360, 640] - 500) < 70, "the long side's limit holds for five of the eight"


def test_crops_are_of_the_published_sizes():
    crop = {"probability": 0.5, "final_short_sides": SIDES, "final_long_side": 640}
    drawn = transforms(800, short_sides=[300], long_side=700, crop=crop)
    plain = [t for t in drawn if t.crop is None]
    crops = [(t.crop, t.size) for t in drawn if t.crop is not None]
    assert abs(len(plain) - 400) < 60 and {t.size for t in plain} == {(300, 533)}
    assert {c.before for c, _ in crops} == {(400, 711), (500, 888), (600, 1066)}  # truncated
    for c, size in crops:
        assert 384 <= c.height <= min(600, c.before[0]) and 384 <= c.width <= 600
        assert 0 <= c.top <= c.before[0] - c.height and 0 <= c.left <= c.before[1] - c.width
        assert size in {network_size(c.height, c.width, side, 640) for side in SIDES}
    tall = [c.height for c, _ in crops if c.before[0] == 600]
    assert min(tall) < 395 and max(tall) > 590


def test_a_crop_holds_the_box_where_it_can():
    crop = {"probability": 1.0, "keeps": "whole"}

    def holds(t: Transform) -> bool:
        c, (height, width) = t.crop, t.crop.before
        return (
            c.top <= int(0.8 * height)
            and c.top + c.height >= np.ceil(0.9 * height)
            and c.left <= int(0.1 * width)
            and c.left + c.width >= np.ceil(0.2 * width)
        )

    masks = {name: np.zeros((100, 100), bool) for name in ("1", "2")}
    masks["1"][80:90, 10:20] = True
    assert box_of({"2"}, [masks]) is None
    box = box_of({"1", "2"}, [masks, {}])
    assert box == ((0.8, 0.9), (0.1, 0.2))
    assert all(map(holds, transforms(200, box, crop=crop)))
    assert not all(map(holds, transforms(200, crop=crop)))
    for t in transforms(200, ((0.0, 1.0), (0.0, 1.0)), crop=crop):
        # Longer than any crop: the crop lies within it.
        assert t.crop.height == min(600, t.crop.before[0]) and t.crop.width == 600
        assert 0 <= t.crop.left <= t.crop.before[1] - 600


CROP, LONG = "train__augmentation__crop__", "train__augmentation__long_side"


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({f"{CROP}sides": [420, 600]}, ["train.augmentation.crop", "at least 420 px", "of 400"]),
        ({f"{CROP}sides": [500, 400]}, ["smallest and the largest"]),
        ({f"{CROP}sides": [0, 400]}, ["crop.sides[0]", "32"]),
        ({"train__augmentation__short_sides": [500], LONG: 400}, ["long_side is 400", "500"]),
        ({"train__augmentation__clips": "sparse", "frames__window": 2}, ["frames.window is 2"]),
    ],
)
def test_what_cannot_be_is_one_line(changes: dict, expected: list[str]):
    with one_line_error(*expected):
        tiny_params(**changes)


def draws(anchor: int, num_frames: int, length: int) -> list[list[int]]:
    return [
        sparse_window(anchor, num_frames, length, 3, np.random.default_rng(seed))
        for seed in range(300)
    ]


def test_the_anchor_has_a_frame_before_and_after_within_reach():
    near = Counter(map(tuple, draws(20, 40, 3)))
    assert near.keys() == {(a, 20, b) for a in (17, 18, 19) for b in (21, 22, 23)}
    assert min(near.values()) > 15  # uniform: 33 of each
    assert {window[0] for window in draws(0, 40, 3)} == {0}, "at an end it is the anchor itself"
    assert all(window[-2:] == [39, 39] for window in draws(39, 40, 3))


def test_the_others_lie_outside_of_the_three_but_the_largest_may_repeat():
    """The pool is what lies before the smallest and from the largest ON."""
    repeated = 0
    for seed, window in enumerate(draws(20, 40, 6)):
        before, after = np.random.default_rng(seed).integers(1, 4, 2)
        low, high = 20 - before, 20 + after
        others = Counter(window)
        others.subtract([low, 20, high])
        rest = list(others.elements())
        assert len(set(rest)) == 3 and all(t < low or t >= high for t in rest)
        repeated += high in rest
    assert 8 < repeated < 70, "the largest is one of some 35"


def test_short_videos_repeat_frames():
    # Six frames, anchor 2: the pool holds at most four, and four are wanted of it.
    few = draws(2, 6, 7)
    assert all(len(window) == 7 and {2} <= set(window) <= set(range(6)) for window in few)
    assert any(window.count(2) == 2 for window in few), "the anchor may come again"
    assert all(len(window) == 8 and set(window) == {0, 1, 2} for window in draws(1, 3, 8))
    assert draws(0, 1, 5)[0] == [0] * 5 and draws(7, 20, 1)[0] == [7]
