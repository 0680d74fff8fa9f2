"""Published rules of sizes and windows; flow in pixels of its own grid; the colour wheel."""

import numpy as np
import pytest
from PIL import Image

from losh.core.media.drawing import flow_to_rgb
from losh.core.media.resizing import InputSize, network_size, resize_flow, resize_frame
from losh.core.media.windows import chunks, consecutive_windows, window_around


def test_resizing_flow_keeps_it_in_pixels_of_its_own_grid():
    flow = np.ones((2, 8, 12), np.float32)
    resized = resize_flow(flow, (4, 3))
    assert resized.shape == (2, 4, 3)
    assert np.allclose(resized[0], 3 / 12) and np.allclose(resized[1], 4 / 8)


@pytest.mark.parametrize(
    ("size", "sides", "expected"),
    [
        ((240, 320), (320, 576), (320, 426)),  # JHMDB: 426.67, truncated
        ((320, 722), (320, 576), (255, 575)),  # 255.29 rounded; 575.34 truncated
        ((720, 404), (360, 640), (639, 359)),  # upright: 359.11, then 639.80
        ((96, 128), (96, 576), (96, 128)),  # MovingShapes stays as it is
        ((1, 5000), (96, 576), (1, 5000)),  # no side is 0
    ],
)
def test_network_size_keeps_the_aspect_by_the_published_rule(size, sides, expected):
    assert network_size(*size, *sides) == expected
    assert network_size(*size[::-1], *sides) == expected[::-1]


def test_a_model_file_says_which_filter_resized_its_frames():
    config = {"short_side": 36, "long_side": 64}
    assert InputSize.from_config(config) == InputSize(36, 64, "area")
    published = InputSize.from_config({**config, "resize_filter": "pil_bilinear"})
    frame = np.random.default_rng(0).integers(0, 255, (72, 128, 3), np.uint8)
    size = published.size_of(72, 128)
    expected = np.asarray(Image.fromarray(frame).resize((64, 36), Image.Resampling.BILINEAR))
    assert size == (36, 64) and (published.resize(frame, size) == expected).all()
    assert (resize_frame(frame, size) != expected).any()
    stripes = np.zeros((32, 64, 3), np.uint8)
    stripes[:, ::2] = 255
    for name in ("area", "pil_bilinear"):  # both are antialiased: else each pixel were 0 or 255
        small = resize_frame(stripes, (16, 32), name)
        assert (np.abs(small[:, 2:-2].astype(int) - 127) <= 32).all()


def test_the_annotated_frame_is_in_the_middle():
    assert window_around(10, 10, 100) == list(range(5, 15))
    assert window_around(10, 5, 100) == [8, 9, 10, 11, 12]
    assert window_around(1, 6, 3) == [0, 0, 0, 1, 2, 2]


def test_the_last_window_is_shifted_back_and_a_short_video_repeats_its_last_frame():
    assert consecutive_windows(10, 4) == [[0, 1, 2, 3], [4, 5, 6, 7], [6, 7, 8, 9]]
    assert consecutive_windows(8, 4) == [[0, 1, 2, 3], [4, 5, 6, 7]]
    assert consecutive_windows(2, 4) == [[0, 1, 1, 1]]


@pytest.mark.parametrize(("frames", "size"), [(1, 24), (24, 24), (25, 24), (100, 7)])
def test_chunks_hold_each_frame_once_and_are_even(frames, size):
    pieces = chunks(frames, size)
    assert [t for piece in pieces for t in piece] == list(range(frames))
    assert max(map(len, pieces)) <= size and max(map(len, pieces)) - min(map(len, pieces)) <= 1


def test_directions_have_their_colours():
    flow = np.zeros((2, 1, 5), np.float32)
    flow[0, 0, 0], flow[1, 0, 1], flow[0, 0, 2], flow[0, 0, 4] = 4, 4, -4, np.nan
    right, down, left, still, broken = flow_to_rgb(flow)[0].tolist()
    assert right == [255, 0, 0] and left == [0, 255, 255]
    assert down[1] == 255 and down[2] == 0
    assert still == [255, 255, 255] and broken == [0, 0, 0]
