"""A sentence is refused if its unread words could change the mask; strict mode refuses more."""

from contextlib import suppress

import pytest
from fixtures.discs import NINE, Disc, ask

from losh.errors import UserError
from losh.video_tool.trained_head.requests import Vocabulary
from losh.video_tool.trained_head.subjects import Subject
from losh.video_tool.trained_head.words import kinds_of

ONE = {"the disc": {1: NINE[0]}}
TWO = {"the disc": {1: NINE[0], 3: NINE[2]}}


@pytest.mark.parametrize(
    ("sentence", "rest", "dropped"),
    [
        ("all discs, ignore the smallest one", "all discs", "ignore the smallest one"),
        ("the discs that stop moving", "the discs", "that stop moving"),
        ("the largest disc in each frame", "the largest disc", "in each frame"),
        ("discs that grow and tilt to the left", "discs that grow", "and tilt to the left"),
        ("the discs moving left on the belt", "the discs moving left", "belt"),
    ],
)
def test_a_partly_read_clause_is_refused_unless_one_object_is_left(sentence, rest, dropped):
    twins = [Disc(100, y, 20, dx=-3, growth=1) for y in (60, 200)]
    with pytest.raises(UserError, match=f'"{dropped}"') as error:
        ask(sentence, {"the disc": dict(enumerate(twins))})
    assert "--tracks" not in str(error.value)
    for disc in twins[0], NINE[0]:
        chosen, notes = ask(sentence, {"the disc": {1: disc}})
        assert chosen == ask(rest, {"the disc": {1: disc}})[0]
        assert any(f'"{dropped}"' in note for note in notes)


@pytest.mark.parametrize(
    ("sentence", "phrases", "meant"),
    [
        ("the disc is lying across the table", ONE, [1]),
        ("disc with the number 30 in the penalty area", ONE, [1]),
        ("the shiny disc that does not move", ONE, [1]),
        ("the shiny disc", {"the disc": {1: NINE[0], 2: Disc(200, 200, 2, score=0.3)}}, [1]),
        ("the red disc is blinking", TWO | {"the red disc": {3: NINE[2]}}, [3]),
        ("the shiny disc on the left", TWO, [1]),
        ("both shiny discs", TWO, [1, 3]),
        ("the shiny growing disc", None, [5]),
        ("the largest disc is blinking", None, [3]),
        ("the shiny discs under 30 pixels wide", {"the disc": {}}, []),
    ],
)
def test_words_that_cannot_change_the_mask_get_a_note(sentence, phrases, meant):
    chosen, notes = ask(sentence, phrases)
    assert chosen == meant and any("no choice" in note for note in notes)


@pytest.mark.parametrize(
    ("sentence", "phrases"),
    [
        ("the disc is lying across the table", TWO),
        ("the largest shiny disc", TWO),
        ("the largest disc that is blinking", TWO),
        ("the shiny disc on the left", None),
        ("the discs under 30 pixels wide", ONE),
        ("the discs wider than 2.5 mm", ONE),
        ("the disc with area > 90", ONE),
        ("the disc that doesn't blink", ONE),
        ("the disc without a hole", ONE),
        ("all discs except the shiny one", ONE),
        ("the disc above the red pin", ONE | {"the pin": {2: NINE[1], 4: NINE[3]}}),
    ],
)
def test_words_that_could_change_the_mask_are_refused(sentence, phrases):
    with pytest.raises(UserError, match="could change the mask"):
        ask(sentence, phrases)


MEN = {"the man": {1: NINE[0], 2: NINE[2]}}


@pytest.mark.parametrize(
    ("sentence", "meant"),
    [
        ("the man on the left is smiling", 1),
        ("the man on the right is sniffing the grass", 2),
        ("man on right was eating", 2),
        ("the man who is on the right is smiling", 2),
        ("the man standing on the left side of the picture has a beard", 1),
        ("the shiny man on the right is smiling", 2),
        ("the man on the left wearing a hat", 1),
        ("the man is on the right holding flowers", 2),
        ("the man on the left wearing a red hat", 1),
        ("the man at the top right smiling", 2),
        ("the man on the left is looking to the right", 1),
        ("the man on the right kicks a ball to the left", 2),
        ("the man on the left smiles", 1),
        ("the man on the right dressed in black", 2),
        ("the man on the right in a hat", 2),
        ("the man on the left behind the fence", 1),
        ("the man in the right half is smiling", 2),
    ],
)
def test_a_place_counts_although_unknown_words_follow_it(sentence, meant):
    chosen, notes = ask(sentence, MEN)
    assert chosen == [meant] and any("no choice" in note for note in notes)
    crowd = {"the man": MEN["the man"] | {3: Disc(100, 66, 20), 4: Disc(250, 58, 20)}}
    with pytest.raises(UserError, match="could change the mask"):
        ask(sentence, crowd)


@pytest.mark.parametrize(
    "sentence",
    [
        "the man on the left of the car is smiling",
        "the man on the left side of the road is smiling",
        "the man on the left bank is smiling",
        "the man on the left diving board",
        "the man on the left landing",
        "the man on the left steps",
        "the man not on the left is smiling",
        "the man with a dog that is on the left is smiling",
        "man holding cup on the left wearing a hat",
        "the man on the left seen from behind",
        "the man on the left is not smiling",
        "the man on the left not wearing a hat",
        "the man who is not on the left wearing a hat",
        "no man on the left is smiling",
        "the man holding a cup on the left is smiling",
        "the man pointing to the left is smiling",
        "the man is kicking the ball on the left",
        "the man that the man on the left is watching",
        "the man that the one on the left is watching",
        "the man whose left is injured",
    ],
)
def test_a_place_that_may_not_be_the_subjects_gives_no_mask(sentence):
    with suppress(UserError):
        assert ask(sentence, MEN)[0] == []


@pytest.mark.parametrize("clothes", ["in red top holding a cup", "in dark is smiling"])
def test_clothes_before_unknown_words_do_not_count_as_geometry(clothes):
    men = {1: NINE[2], 2: NINE[6]}
    with pytest.raises(UserError, match="could change the mask"):
        ask(f"the man {clothes}", {"the man": men, "the red man": men})


def test_pieces_of_what_was_taught_as_one_object_count_as_several():
    assert ask("the shiny disc", ONE, whole=["the disc"])[0] == [1]
    with pytest.raises(UserError, match='"shiny"'):
        ask("the shiny disc", TWO, whole=["the disc"])


def test_one_picture_of_one_object_needs_no_motion():
    assert ask("the rolling disc", ONE, frames=1)[0] == [1]


@pytest.mark.parametrize(
    "place", ["ahead", "straight ahead", "overhead", "opposite", "upstairs", "behind", "in front"]
)
def test_a_place_after_the_noun_makes_no_other_subject(place):
    assert [*kinds_of([(1, f"the disc {place}")]).values()] == ["disc"]
    assert ask(f"the disc {place}", ONE)[0] == [1]


def test_a_verb_of_motion_makes_no_other_subject():
    assert ask("the disc slides left")[0] == [9]
    assert ask("the disc slides across the table", ONE)[0] == [1]
    assert [*kinds_of([(1, "the lab slides on the left")]).values()] == ["lab slide"]


def test_a_place_before_the_noun_stays_in_its_name():
    assert [*kinds_of([(1, "the red overhead lamp")]).values()] == ["overhead lamp"]


@pytest.mark.parametrize(
    ("longer", "typed"),
    [("car ahead", "car ahead"), ("car upstair", "car upstairs"), ("car slide", "car slides left")],
)
def test_an_earlier_model_with_such_a_subject_still_answers(longer, typed):
    blank = {"frames": 9, "trained": 0.9, "untrained": 0.1, "held_out": True, "whole": []}
    names = {"car": "car", longer: typed}
    known = Vocabulary({x: Subject([(f"the {x}", f"the {x}")], **blank) for x in names})
    for name, said in names.items():
        for sentence in f"the {said}", f"a large {said}":
            assert known.subjects_of(sentence) == [name]
            request = known.request(sentence, [name])
            assert request.query.shown == ((f"the {name}",) * 2,) and not request.ignored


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


MISREAD = """
the disc that is [visible the longest]
the discs [that left]
the discs [left] at the end
the disc to [its left]
the discs that [move above average]
the [medium] bright discs
the disc with the largest [distance to] the centre
the discs that [go dark]
the discs wider [than tall]
the discs [not as large as] the leftmost
"""


@pytest.mark.parametrize("row", MISREAD.strip().splitlines())
def test_words_whose_rule_computes_something_else_are_refused_without_strict_mode(row):
    before, words, after = row.replace("]", "[").split("[")
    for phrases in None, ONE:
        with pytest.raises(UserError, match=f'could change the mask: .*"{words}"'):
            ask(before + words + after, phrases, frames=3)
    assert ask(before + words + after, {"the disc": {}}, frames=3)[0] == []


@pytest.mark.parametrize(
    ("sentence", "meant"),
    [("the discs that stay on the left", [1, 4, 7]), ("the disc that moves furthest left", [9])],
)
def test_a_likely_reading_is_answered_with_a_note(sentence, meant):
    chosen, notes = ask(sentence, frames=6)
    assert chosen == meant and any("is taken" in note for note in notes)
