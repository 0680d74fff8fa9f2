"""The typed value of a sentence."""

import random
import re
from pathlib import Path

import pytest

from losh.masking.sentences import grammar
from losh.masking.sentences.grammar import parse
from losh.masking.sentences.meaning import Not, Order, Phrase, Region, State
from losh.predict.inverse import inverse_of


def test_a_sentence_is_one_value_that_can_be_shown():
    read = parse("Please find the two lowest red tomatoes in the right half that don't move.")
    conditions = Region(left=0.5), Not(State("moving"))
    assert read.phrases == (Phrase("tomato", ("red",), (), True, 2, Order("y"), (), conditions),)
    assert str(read).startswith("kind: tomato; words: red; only: at x = 50% to 100% of the frame")


@pytest.mark.parametrize(
    ("sentence", "kinds"),
    [
        ("a man with a hat and a coat", ["man"]),
        ("the cell and the needle", ["cell", "needle"]),
        ("the growth plate on the left", ["growth plate"]),
        ("the left hand", ["hand"]),
        ("the 5 mm screw", ["5 mm screw"]),
        ("the wire that crosses the red wire", ["wire"]),
        ("the flies that move", ["fly"]),
    ],
)
def test_the_kind(sentence, kinds):
    assert [one.kind for one in parse(sentence).phrases] == kinds


@pytest.mark.parametrize(
    ("sentence", "way"),
    [
        ("the ant walks left", "left"),
        ("which fish swims up", "up"),
        ("the cat in the middle runs from left to right", "right"),
        ("a bird flies to the left of the screen", "left"),
    ],
)
def test_a_main_verb_of_motion_gives_a_direction_and_no_place(sentence, way):
    [phrase] = parse(sentence).phrases
    assert (phrase.conditions, phrase.words) == ((State(f"moving {way}"),), ())


def test_a_noun_that_could_be_a_verb_does_not_move():
    assert parse("the car with red wheels on the left").phrases[0].words == ("red", "wheels")


def test_a_way_without_a_verb_or_a_rank_is_reported():
    read = parse("the cells from left to right")
    assert not read.phrases[0].conditions and read.unread == ("from", "left", "to", "right")


def test_a_number_after_the_noun_is_no_count():
    assert parse("suitcase at 4").unread == ("4",) and parse("man on right 15").unread == ("15",)


def test_everyone_is_all_people():
    [phrase] = parse("everyone except the leftmost person").phrases
    assert (phrase.kind, phrase.several, len(phrase.exceptions)) == ("person", True, 1)


def test_all_but_some_of_a_kind_is_no_inverse_mask():
    assert inverse_of("all but the two largest") is None
    assert inverse_of("everything but the two largest") == "the two largest"


def test_any_words_are_read_and_an_unknown_one_is_never_lost():
    known = sorted({*re.findall(r"[a-z]{2,}", Path(grammar.__file__).read_text(encoding="utf-8"))})
    frequent = "the the not and or than of largest second 3 left cells that , one".split()  # noqa: SIM905
    rng = random.Random(0)
    for _ in range(300):
        words = [rng.choice(rng.choice([known, frequent])) for _ in range(rng.randint(1, 9))]
        words.insert(rng.randint(1, len(words)), "zork")
        assert "zork" in str(parse(" ".join(["the", *words]))), words
