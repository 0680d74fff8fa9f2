"""The typed value of a sentence."""

import random
import re
from pathlib import Path

import pytest

from losh.video_tool.predict.inverse import inverse_of
from losh.video_tool.sentences import grammar
from losh.video_tool.sentences.grammar import parse
from losh.video_tool.sentences.meaning import Not, Order, Phrase, Region, State
from losh.video_tool.sentences.tokens import tokens_of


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


WORDINGS = """
that speed up; behind the pin; at the start; initially; that start on the left; over time; by size;
next largest; except the pin; not red or blue; shrinking; growing; fastest growing; changing size;
of constant size; at rest; that appear; that vanish; falling; rising; swimming left;
moving to the top; moving from the left; moving sideways; approaching the pin;
moving towards the pin; moving fastest; in each row; in the top row; in the second column from the
right; in the outer rows; in row 2; second from the left; second left to right; just to the left of
the pin; above the pin; furthest left; left most; with the largest area; at the far left of the
image; in the left two thirds; in the top and bottom corners; in a corner; on the diagonal;
outermost;
nearest to the pin; away from the pin; neighbours of the pin; in front; most isolated;
touching the pin; inside the ring; in the same row as the pin; between the pins; of the two cells;
of the same size as the pin; above average; medium; larger than the pin; second to last;
second to fourth; number 3 from the left; all; everyone; those; in a group of pins
"""


def test_every_rule_and_each_of_its_named_parts_reads_some_sentence(monkeypatch):
    unused = {(pattern, x) for pattern, _ in grammar._RULES for x in (0, *pattern.groupindex)}
    applies = grammar._Reader._applies

    def recorded(self, draft, pattern, rule):
        found = pattern.match(self.text, self.at)
        if has_applied := applies(self, draft, pattern, rule):
            unused.difference_update((pattern, x) for x in (0, *pattern.groupindex) if found[x])
        return has_applied

    monkeypatch.setattr(grammar._Reader, "_applies", recorded)
    grammar.reading_of.cache_clear()
    for wording in WORDINGS.split(";"):
        parse(f"the cells {wording}")
    assert not unused


def test_no_rule_waits_for_a_word_that_tokens_never_have():
    for pattern, rule in grammar._RULES:
        for word in {*re.findall("[a-z]{2,}", re.sub(r"\?P<\w+>", "", pattern.pattern))}:
            assert word in [one.plain for one in tokens_of(f"the cell {word}")], rule


@pytest.mark.parametrize("way", ["left", "right", "up", "down"])
def test_a_direction_may_be_joined_to_moving(way):
    assert State(f"moving {way}") in parse(f"{way}-moving cells").phrases[0].conditions


@pytest.mark.parametrize(
    "sentence",
    [
        "cells touching the left edge",
        "cells not touching the border",
        "cells overlapping the largest cell",
        "cell nearest the needle",
        "cells next to the needle",
        "cells inside the ring",
        "cells on the edge",
        "all cells but the largest",
        "largest of the moving cells",
        "leftmost cell in the first frame",
    ],
)
def test_a_missing_article_changes_nothing(sentence):
    assert parse(sentence.replace("the ", "")) == parse(sentence)


@pytest.mark.parametrize("adverb", ["slightly", "partly", "completely"])
def test_an_adverb_after_a_relation_is_no_landmark(adverb):
    [phrase] = parse(f"the cells that overlap {adverb}").phrases
    assert phrase.conditions == parse("the cells that overlap").phrases[0].conditions


@pytest.mark.parametrize("noun", ["tubing", "assembly"])
def test_a_landmark_may_end_like_an_adverb_or_a_participle(noun):
    assert parse(f"cells touching {noun}") == parse(f"cells touching the {noun}")


@pytest.mark.parametrize("name", ["part", "corner", "label", "light", "bearing", "end cap", "clip"])
@pytest.mark.parametrize(
    "sentence",
    [
        "the leftmost cell",
        "cell on the left",
        "the brightest cell in the clip",
        "the cells in the top left corner",
        "two cells in the lower part of the frame",
        "the bolt touching the top cell",
    ],
)
def test_a_trained_name_is_read_like_any_noun(name, sentence):
    read = parse(sentence.replace("cell", name), names=[name])
    assert str(read) == str(parse(sentence)).replace("cell", name)
