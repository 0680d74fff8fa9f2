"""Sentences about nine discs, which a stand-in head finds; see `fixtures.discs.NINE`."""

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.discs import NINE, Disc, ask

from losh.video_tool.candidates.candidate import Ranking
from losh.video_tool.trained_head import model

MEANT = """
the first three from the right | 3 6 9
the largest moving disc | 9
the shrinking discs | 7
all but the two largest | 1 2 4 5 6 8 9
the disc in the top-left corner | 1
the discs in the corners | 1 3 7 9
the middle disc of the top row | 2
the second row from the bottom | 4 5 6
the disc in the second row, third column | 6
the largest and the smallest disc in the top row | 2 3
the largest disc in each row | 3 5 7
the disc between the largest disc and the leftmost one | 2
the discs that are smaller than average | 2 4 6 8 9
of the moving discs, the smallest | 2
the slowest moving disc | 9
the most elongated disc | 8
the darkest disc | 3
the discs that are neither moving nor growing | 1 3 6 7 8
the tenth disc from the left |
the last disc on the right | 6
the top 3 largest discs | 3 5 7
the last but one disc from the left | 9
both the largest and the smallest disc | 3 6
the discs on the left | 1 4 7
the discs in the top left and bottom right corners | 1 9
the discs in the top row and the left column | 1 2 3 4 7
the disc that moves right to left | 9
the discs that are still growing | 5
whichever disc travels farthest | 4
the 2 discs closest to each other | 6 9
"""
WIRES = {
    "the wire": {
        1: Disc(100, 100, 30, stretch=3),
        2: Disc(100, 100, 30, stretch=1 / 3),
        3: NINE[8],
    },
    "the red wire": {1: Disc(100, 100, 30, stretch=3)},
    "the blue wire": {3: NINE[8]},
    "the needle": {4: Disc(300, 200, 20, stretch=2)},
}


@pytest.mark.parametrize("row", MEANT.strip().splitlines())
def test_a_sentence_gets_its_discs(row):
    sentence, meant = row.split("|")
    assert ask(sentence.strip())[0] == [*map(int, meant.split())]


@pytest.mark.parametrize(
    ("sentence", "meant"),
    [
        ("the wire that crosses the red wire", [2]),
        ("the wire nearest to the needle", [3]),
        ("the red and blue wires", [1, 3]),
        ("all wires except the red one and the blue one", [2]),
        ("the red wire and the needle", [1, 4]),
    ],
)
def test_colours_and_landmarks_need_no_note(sentence, meant):
    assert ask(sentence, WIRES) == (meant, [])


@pytest.mark.parametrize(
    ("sentence", "said"),
    [
        ("every other disc", '"every other" is not understood'),
        ("the discs twice as large as the leftmost", '"twice as large as the leftmost" is not'),
        ("the disc behind the largest disc", '"behind the largest disc" is not understood'),
        ("the discs that get brighter", '"get brighter" is not understood'),
        ("the discs that blink", 'training has not seen "blink"'),
        ("the shiny red disc", 'training has not seen "shiny"'),
        ("the disc left of the red disc", 'training has not seen "red"'),
        ("some discs", '"some" is taken as no restriction'),
    ],
)
def test_a_word_without_effect_is_refused(sentence, said):
    with one_line_error(said, "--model losh_sam2"):
        ask(sentence)


def test_motion_in_a_picture_is_refused_but_a_colour_is_left_to_the_chooser():
    with one_line_error("one picture"):
        ask("the moving discs", frames=1)
    assert ask("the red disc") == ([], [])


@pytest.mark.parametrize(
    ("sentence", "said"),
    [
        ("the third disc", "no order is named"),
        ("the moving disc", "3 fit"),
        ("the tenth disc from the left", "only 9 fit"),
        ("the disc nearest to the needle", 'nothing fits "the needle"'),
    ],
)
def test_what_is_not_clear_gets_a_note(sentence, said):
    assert any(said in note for note in ask(sentence)[1])


@pytest.mark.parametrize(("red", "notes"), [((1,), 0), ((1, 3), 1), ((3, 6), 0)])
def test_large_components_that_are_taken_for_one_object_get_a_note(red, notes):
    phrases = {"the disc": dict(enumerate(NINE, 1)), "the red disc": {n: NINE[n - 1] for n in red}}
    said = ask("the red disc", phrases, whole=["the red disc"])[1]
    assert ["2 separate pieces" in note for note in said] == [True] * notes


def test_an_untrained_landmark_is_looked_for_by_losh_sam2():
    def propose(self, video, sentences):
        assert sentences == [("the needle", "the needle")]
        return [Ranking("the needle", [Disc(190, 350, 5).track()], True)]

    assert ask("the disc nearest to the needle", untrained=propose)[0] == [8]


def test_another_noun_is_the_subject_only_as_an_alias(monkeypatch):
    monkeypatch.setattr(model, "synonym_of", lambda *_: "disc")
    chosen, [note] = ask("the two largest nuclei")
    assert not chosen and "--alias nucleus=disc" in note
    aliases = {"nucleus": "disc", "white blood cell": "discs"}
    assert ask("the nuclei in the top row", aliases=aliases) == ([1, 2, 3], [])
    assert ask("the largest white blood cell", aliases=aliases) == ([3], [])
