"""Tiles cover a frame, and their maps join without a seam."""

import numpy as np
import pytest

from losh.core.media.resizing import InputSize
from losh.core.media.tiles import OVERLAP, Tiling, likely_scales

USUAL = InputSize(320, 768)


@pytest.mark.parametrize("frame", [(1024, 1024), (603, 1272), (90, 2000), (385, 387), (9, 7)])
def test_tiles_overlap_and_blend_into_the_frame(frame):
    tiling = Tiling.of(frame, USUAL, 1.3)
    assert max(tiling.tile) <= 400
    for starts, side in zip(zip(*tiling.corners, strict=True), tiling.tile, strict=True):
        assert (np.diff(sorted({*starts})) <= side - OVERLAP + 4).all()
    cells = np.random.default_rng(0).random([side // 2 for side in tiling.size], np.float32)
    padded = [np.pad(cells[tiling.box(i, 2)], (0, 3)) for i in range(len(tiling))]
    assert abs(tiling.blend(np.stack(padded), 2) - cells).max() < 1e-5


def test_what_a_tile_says_at_its_edge_hardly_counts():
    tiling = Tiling.of((32, 800), USUAL, 1)
    maps = np.ones((len(tiling), *tiling.tile))
    maps[1, :, :8] = -1
    assert len(tiling) > 1 and tiling.blend(maps, 1).min() > 0.9


@pytest.mark.parametrize(
    ("trained", "frame", "scales"),
    [
        ([], (2048, 2048), [None]),
        ([(256, 256, None)], (256, 300), [None]),
        ([(256, 256, None)], (128, 128), [None]),
        ([(256, 256, None)], (1024, 1024), [None, 1.25]),
        ([(256, 256, None), (1080, 1920, None)], (1080, 1920), [None]),
        ([(1080, 1920, 0.8)], (1080, 1920), [0.8]),
        ([(1080, 1920, 0.8)], (2160, 3840), [0.8, 0.4]),
        ([(1080, 1920, 0.8)], (128, 128), [0.8]),
    ],
)
def test_only_a_frame_of_a_new_size_has_two_scales_to_try(trained, frame, scales):
    assert likely_scales(trained, USUAL, frame) == scales
