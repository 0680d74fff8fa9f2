"""Frames, masks, flow and words of a clip are transformed alike; colours within their ranges.

The clip is generated: a texture that grows and shifts by a known affine map, whose flow is known
at every point.
"""

import colorsys
from dataclasses import replace

import cv2
import numpy as np
import pytest
import torch
import torch.nn.functional as F

from losh.core.media.resizing import network_size
from losh.core.params import ColourParams
from losh.data.clips.transform import Crop, Transform, distort, sample_grid
from losh.short_text.sides import mirror_words

HEIGHT, WIDTH = 180, 320
MAP = np.array([[1.04, 0.02, -5.0], [-0.015, 0.97, 4.0]])
"""Where frame 0's points (x, y, 1) lie in frame 1."""
GEOMETRIES = {
    "resized": Transform((144, 256)),
    "to a size that is no multiple of the stride": Transform((121, 215)),
    "mirrored": Transform((121, 215), mirrored=True),
    "cropped": Transform((140, 122), Crop((200, 355), 30, 121, 133, 117)),
    "cropped, mirrored": Transform((140, 122), Crop((200, 355), 30, 121, 133, 117), mirrored=True),
    "cropped, shrunk": Transform((66, 98), Crop((200, 355), 11, 57, 160, 239)),
}


def texture(x: np.ndarray, y: np.ndarray) -> np.ndarray:
    waves = [np.sin(x / 7 + y / 11), np.sin(x / 13 - y / 9), np.cos(x / 9) * np.sin(y / 6)]
    return np.rint(np.stack([127 + 100 * wave for wave in waves], -1)).astype(np.uint8)


def centres(height: int, width: int) -> tuple[np.ndarray, np.ndarray]:
    """x and y of pixels' centres, [height, width] each."""
    y, x = np.mgrid[:height, :width] + 0.5
    return x, y


def clip() -> tuple[np.ndarray, np.ndarray]:
    """Frames 0 and 1."""
    x, y = centres(HEIGHT, WIDTH)
    back = np.linalg.inv(np.vstack([MAP, [0, 0, 1]]))[:2]
    old = np.tensordot(back, np.stack([x, y, np.ones_like(x)]), 1)
    return texture(x, y), texture(*old)


def stored_flow(height: int = 45, width: int = 80) -> np.ndarray:
    """The flow from frame 0 to 1 on a stored grid, in its pixels."""
    x, y = centres(height, width)
    scale = np.array([WIDTH / width, HEIGHT / height])
    points = np.stack([x * scale[0], y * scale[1], np.ones_like(x)])
    moved = np.tensordot(MAP, points, 1) - points[:2]
    return (moved / scale[:, None, None]).astype(np.float32)


@pytest.mark.parametrize("geometry", GEOMETRIES.values(), ids=GEOMETRIES)
def test_the_transformed_neighbour_moved_along_the_flow_is_the_transformed_frame(
    geometry: Transform,
):
    before, after = (geometry.frame(frame).astype(np.float32) for frame in clip())
    flow = geometry.flow(stored_flow(), 1)
    rows, columns = np.mgrid[: geometry.size[0], : geometry.size[1]].astype(np.float32)
    warped = cv2.remap(after, columns + flow[0], rows + flow[1], cv2.INTER_LINEAR)
    inside = np.s_[14:-14, 14:-14]
    wrong = np.abs(after - before)[inside].mean()
    assert np.abs(warped - before)[inside].mean() < 3 < 10 < wrong
    # The flow is affine: at a cell's centre it is the mean over the cell.
    coarse = geometry.flow(stored_flow(), 4)
    assert coarse.shape == (2, *(-(-side // 4) for side in geometry.size))
    height, width = (side // 4 for side in geometry.size)
    cells = flow[:, : 4 * height, : 4 * width].reshape(2, height, 4, width, 4)
    inside = np.s_[:, 2 : height - 2, 2 : width - 2]
    np.testing.assert_allclose(coarse[inside], cells.mean((2, 4))[inside] / 4, atol=2e-3)


def test_a_grid_repeats_its_border():
    field = np.arange(6, dtype=np.float32).reshape(1, 2, 3)
    found = sample_grid(field, np.array([-3.0, 0.5, 9.0]), np.array([-1.0, 0.25, 7.0]))
    assert found[0].tolist() == [[0, 0.25, 2], [1.5, 1.75, 3.5], [3, 3.25, 5]]
    assert sample_grid(field[:, :1, :1], np.zeros(2), np.ones(2)).tolist() == [[[0, 0], [0, 0]]]


@pytest.mark.parametrize(
    ("text", "mirrored"),
    [
        ("man on the left", "man on the right"),
        ("a bright red upright copyright", "a bright red upright copyright"),
        ("Left ball, RIGHT ball", "Right ball, LEFT ball"),
        ("leftmost of the right-hand dogs", "rightmost of the left-hand dogs"),
        ("moving leftwards", "moving rightwards"),
        ("cleft alright lefty", "cleft alright lefty"),
    ],
)
def test_only_whole_words_are_mirrored(text, mirrored):
    assert mirror_words(text) == mirrored
    assert mirror_words(mirrored) == text


NOTHING = {"brightness": 0.0, "contrast": 0.0, "saturation": 0.0, "hue": 0.0}


def made(frame: np.ndarray, seed: int, **params: object) -> np.ndarray:
    checked = ColourParams.model_validate({"probability": 1.0, **NOTHING, **params})
    return distort(frame, checked, np.random.default_rng(seed))


def grey(value: int) -> np.ndarray:
    return np.full((2, 2, 3), value, np.uint8)


def test_brightness_is_added_within_its_range():
    found = [int(made(grey(100), seed, brightness=32.0)[0, 0, 0]) for seed in range(200)]
    assert min(found) in range(68, 72) and max(found) in range(128, 133)
    assert len(set(found)) > 40


def test_saturation_and_hue_are_those_of_hsv():
    image = np.dstack([np.full((1, 1), v, np.uint8) for v in (200, 100, 50)])
    h, s, v = colorsys.rgb_to_hsv(200 / 255, 100 / 255, 50 / 255)
    for seed in range(100):
        r, g, b = made(image, seed, hue=18.0)[0, 0] / 255
        turned = (colorsys.rgb_to_hsv(r, g, b)[0] - h) * 360
        assert -19.5 < turned < 19.5 and abs(colorsys.rgb_to_hsv(r, g, b)[1] - s) < 0.02
        r, g, b = made(image, seed, saturation=0.2)[0, 0] / 255
        assert 0.78 < colorsys.rgb_to_hsv(r, g, b)[1] / s < 1.22
        assert colorsys.rgb_to_hsv(r, g, b)[2] == pytest.approx(v, abs=0.005)
    turns = [made(image, seed, hue=18.0)[0, 0].tobytes() for seed in range(60)]
    assert len(set(turns)) > 30


def test_what_leaves_the_range_wraps_round_unless_it_is_clipped():
    bright = {"brightness": 32.0}
    found = {
        clip: {int(made(grey(250), seed, **bright, clip=clip)[0, 0, 0]) for seed in range(100)}
        for clip in ("never", "after_brightness", "always")
    }
    assert min(found["never"]) < 27 and max(found["never"]) == 255  # 282 is 26
    assert min(found["always"]) >= 218 and max(found["always"]) == 255
    assert found["after_brightness"] == found["always"]  # nothing follows the brightness
    more = [
        int(made(grey(250), seed, contrast=0.2, clip="after_brightness")[0, 0, 0])
        for seed in range(100)
    ]
    assert min(more) < 45, "contrast comes after that clipping: 300 is 44"


def test_published_masks_are_resized_as_pytorch_does():
    others = 0
    for width in range(200, 801, 6):
        stripes = np.add.outer(np.arange(320), np.arange(width)) % 2 == 0
        size = network_size(320, width, 320, 576)
        expected = F.interpolate(torch.from_numpy(stripes)[None, None].float(), size)[0, 0] > 0.5
        assert np.array_equal(Transform(size, resize_filter="pil_bilinear").mask(stripes), expected)
        others += not np.array_equal(Transform(size).mask(stripes), expected)
    assert others, "OpenCV's neighbours are the same at these sizes"


def test_a_mirror_that_comes_first_shows_the_same_part_from_other_neighbours():
    last = Transform((70, 61), Crop((100, 177), 15, 60, 66, 58), mirrored=True)
    first, mask = replace(last, mirrors_first=True), clip()[0][..., 0] > 127
    expected = Transform((70, 61), Crop((100, 177), 15, 59, 66, 58)).mask(mask[:, ::-1].copy())
    assert np.array_equal(first.mask(mask), expected)
    assert 0.8 < (first.mask(mask) == last.mask(mask)).mean() < 1


@pytest.mark.parametrize(
    ("transform", "expected"),
    [
        (Transform((30, 60)), (0.3, 0.4, 0.2, 0.4)),
        (Transform((30, 60), mirrored=True), (0.7, 0.4, 0.2, 0.4)),
        (Transform((30, 60), Crop((100, 200), 0, 60, 50, 100)), (0.1, 0.7, 0.2, 0.6)),
        (Transform((30, 60), Crop((100, 200), 0, 80, 50, 100)), (0, 0, 0, 0)),
        (Transform((30, 60), Crop((100, 200), 0, 80, 50, 100), True), (1, 0, 0, 0)),
        (Transform((30, 60), Crop((100, 200), 0, 80, 50, 100), True, mirrors_first=True), [0] * 4),
    ],
)
def test_a_box_is_mirrored_and_clipped_to_the_crop(transform: Transform, expected: tuple):
    mask = np.zeros((50, 100), bool)
    mask[10, 20] = mask[30, 40] = True
    assert transform.box(mask) == pytest.approx(expected)


@pytest.mark.parametrize(
    ("text", "mirrored"),
    [
        ("the dog on the lefthand side", "the dog on the righthand side"),
        ("topleft cup, BottomRight bowl", "topright cup, BottomLeft bowl"),
        ("leftguy in rowright, top_left", "rightguy in rowleft, top_right"),
        ("the leftest leftover, rightside up", "the rightest leftover, rightside up"),
        ("a frightened playwright right beside it", "a frightened playwright right beside it"),
        ("Clockwise, then counterclockwise", "Counterclockwise, then clockwise"),
    ],
)
def test_joined_sides_and_turns_are_mirrored(text, mirrored):
    assert mirror_words(text) == mirrored
    assert mirror_words(mirrored) == text


@pytest.mark.parametrize("turn", ["anticlockwise", "anti-clockwise", "counter clock wise"])
def test_each_opposite_of_clockwise_becomes_it(turn):
    assert mirror_words(f"a car going {turn}") == "a car going clockwise"
