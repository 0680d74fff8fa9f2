"""A sentence that is not fully understood is refused; only scoring answers its remainder."""

import pytest
from fixtures.discs import NINE, ask

from losh.errors import UserError
from losh.video_tool.trained_head.words import kinds_of

ALL = [*range(1, 10)]


@pytest.mark.parametrize(
    ("sentence", "meant", "dropped"),
    [
        ("all discs, ignore the smallest one", ALL, "ignore the smallest one"),
        ("the discs that stop moving", ALL, "that stop moving"),
        ("the largest disc in each frame", [3], "in each frame"),
        ("discs that grow and tilt to the left", [5], "and tilt to the left"),
        ("the discs moving left on the belt", [9], "belt"),
    ],
)
def test_a_partly_read_clause_is_refused_and_in_scoring_dropped_whole(sentence, meant, dropped):
    with pytest.raises(UserError, match=f'"{dropped}"') as error:
        ask(sentence)
    assert "--tracks" not in str(error.value)
    assert ask(sentence, is_scored=True)[0] == meant


@pytest.mark.parametrize("clause", ["with area > 90", "wider than 2.5 mm", "with area above 300"])
def test_a_threshold_points_to_the_table(clause):
    with pytest.raises(UserError, match="--tracks"):
        ask(f"the discs {clause}")


REFUSED = """
the discs that [blink]
[every other] disc
the [red] disc
the largest [dog]
the disc nearest to [the needle]
the discs [touching the left or right edge]
the discs [that are not in the first frame]
all discs except those [in the first frame]
the disc [in front]
[the moving disc]
the discs that [stay] on the left
the discs that [move to the top row]
the discs that move [throughout] the clip
the largest disc in the [middle of the video]
the disc that is [visible the longest]
the discs [that left]
the discs [left] at the end
the disc to [its left]
the discs [still] on the left
the disc that [moves furthest left]
the disc that [moves down the most]
the disc with the [largest change] in size
the discs of the [same height] as the largest
[some] discs
the discs [with a diameter under 11 px]
the discs moving faster [than the others]
the discs [only] at the end
the largest disc [in every] corner
the [largest and brightest] disc
the discs [with the largest one]
the discs wider [than tall]
the discs [not as large as] the leftmost
the discs that are [growing] and shrinking
the top [of the disc]
the discs that [move above average]
the [medium] bright discs
the disc with the largest [distance to] the centre
the discs that [go dark]
the discs that [fall in] the top half
the discs that are [brighter at the end]
the two discs [farthest from each other]
"""


@pytest.mark.parametrize("row", REFUSED.strip().splitlines())
def test_strict_mode_refuses_in_one_line_that_names_the_words(row):
    before, words, after = row.replace("]", "[").split("[")
    with pytest.raises(UserError) as error:
        ask(before + words + after, frames=3, strict=True)
    [line] = str(error.value).splitlines()
    assert f'"{words}"' in line.partition(": ")[2]


def test_strict_mode_refuses_motion_in_a_picture():
    with pytest.raises(UserError, match="one picture"):
        ask("the moving discs", frames=1, strict=True)


@pytest.mark.parametrize(
    ("sentence", "meant"),
    [
        ("top 3 discs by size", [3, 5, 7]),
        ("the discs swimming left", [9]),
        ("the dimmest disc", [3]),
    ],
)
def test_strict_mode_answers_what_is_understood(sentence, meant):
    assert ask(sentence, strict=True)[0] == meant


def test_parts_are_a_subject_in_training_and_beside_bolts():
    rows = [(1, "the leftmost part"), (2, "the top bolt")]
    assert [*kinds_of(rows).values()] == ["part", "bolt"]
    phrases = {"the part": {2: NINE[1], 3: NINE[2]}, "the bolt": {1: NINE[0]}}
    assert ask("the leftmost part", phrases, strict=True) == ([2], [])


def test_an_earlier_model_of_nameless_parts_still_answers():
    assert ask("the leftmost part", {"the thing": {2: NINE[1], 3: NINE[2]}}) == ([2], [])
