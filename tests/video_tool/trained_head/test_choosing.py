"""The choice among a head's objects: five squares in a row, in three frames."""

import numpy as np
import pytest

from losh.video_tool.candidates.selection import select
from losh.video_tool.sentences.grammar import parse
from losh.video_tool.trained_head.choosing import choose
from losh.video_tool.trained_head.tracks import add_mask, empty_track
from losh.video_tool.trained_head.words import describe

SQUARES = [  # the side, and per frame the growth and the way down
    (30, 0, 0),
    (10, 3, 1),
    (26, -2, -1),
    (12, 0, -12),
    (14, 0, 20),
]


@pytest.fixture(scope="module")
def objects():
    tracks = [empty_track(3) for _ in SQUARES]
    for i, (side, growth, way) in enumerate(SQUARES):
        for t in range(3):
            mask, half = np.zeros((200, 200), bool), side // 2 + growth * t
            x, y = 20 + 40 * i, 100 + way * t
            mask[y - half : y + half, x - half : x + half] = True
            add_mask(tracks[i], t, mask, mask)
    return tracks


@pytest.mark.parametrize(
    ("sentence", "meant"),
    [
        ("the fourth cell from the left", [3]),
        ("the second biggest cell", [2]),
        ("the two largest cells", [0, 2]),
        ("the tiny ones", [1, 3, 4]),
        ("every cell", [0, 1, 2, 3, 4]),
        ("the cell that grows the most", [1]),
        ("the cell that gets smaller", [2]),
        ("the cell moving upwards", [3]),
        ("the falling cell", [4]),
        ("the second fastest cell", [3]),
        ("the cell that moves the least", [0]),
        ("the cells that do not move", [0, 1, 2]),
    ],
)
def test_a_sentence_gets_its_objects(objects, sentence, meant):
    assert sorted(select(parse(sentence).phrases, objects).chosen) == meant


def test_without_objects_nothing_fits_and_no_frame_is_read():
    ranking = choose("the red cell", describe("the red cell"), [], None, pytest.fail)
    assert (ranking.options, ranking.fits) == ([], False)
