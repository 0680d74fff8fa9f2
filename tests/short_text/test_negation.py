"""A short text never says what its sentence does not; the short texts are model-labelled."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from losh.short_text.negation import affirmed, is_negated
from losh.short_text.shorten import Short, shorten

DENIED = """
the person who is not in black | the person
the dog that is not on the left | the dog
the man isn't wearing a hat | the man
left dog, not the black one | left dog
left dog (not the black one) | left dog
man not on the left in red | man
the man in red can't be on the left | the man in red
the man who is neither in black nor on the left | the man
all the dogs except the one on the left | all the dogs
every dog but the one on the left | every dog
not the dog but the cat on the left | the cat on the left
the dog that is not on the left but on the right | the dog on the right
the man is running without a hat on the left | the man
the man without a hat standing on the left | the man without a hat on the left
without a hat, the man runs on the left | the man on the left
the non-black dog running | the non-black dog
the non moving car turns | the non moving car
player no 7 running on the left | player no 7 on the left
why don't you track the dog running | the dog
"""
NO_PLAIN_PLACE = """
the person who is second from the left | the person second from the left
the person standing second on the left | the person second on the left
the man sitting in the second seat on the left | the man
the man next to the woman on the left | the man
the man standing near the car on the left | the man
the man on the far left of the woman | the man
on the left of the car there is a man | a man
the second to last dog runs | the second to last dog
"""


@pytest.mark.parametrize("line", (DENIED + NO_PLAIN_PLACE.lstrip()).strip().splitlines())
def test_the_short_text_is_true_of_the_object(line):
    sentence, short = line.split(" | ")
    assert shorten([sentence], "subject_with_position")[0].text == short


def test_a_superlative_goes_with_its_ordinal():
    shorts = shorten(["the second largest dog runs", "the second most distant car"], "subject")
    assert [short.text for short in shorts] == ["the dog", "the car"]


@pytest.mark.parametrize("mode", ["subject", "subject_with_position"])
@pytest.mark.parametrize(
    "sentence",
    [
        "not the one on the left",
        "not the dog, the cat or the bird",
        "everything but the dog on the left",
        "the not so big dog",
        "I don't want the dog",
        "left",
        "2nd from right",
        "yes",
        "no",
        "not",
    ],
)
def test_a_sentence_that_affirms_no_subject_stays_whole(sentence, mode):
    assert shorten([sentence], mode) == [Short(sentence, "whole")]


def one_of(choices):
    return st.sampled_from(choices.split("|"))


@settings(derandomize=True, database=None, deadline=None, max_examples=300)
@given(
    one_of("|Please find|In this clip,"),
    one_of("the man|a tall woman|left dog|the boy in a cap|the girl running|the cat,"),
    one_of(
        "not|who is not|who isn't|that’s not|isnt|is never|who can't be|is no longer|is neither"
        "|but not|and not|not the one|except the one|other than the one|instead of the one"
        "|rather than the one|unlike the one|who does not stand|(not"
    ),
    one_of("in black|wearing black|dressed in black|on the right|sitting on the right"),
    one_of("|.|or in black|and waving|, please"),
    st.sampled_from([str, str.upper]),
    one_of("subject|subject_with_position"),
)
def test_denied_words_leave_the_short_text(opening, subject, no, denied, end, case, mode):
    sentence = case(f"{opening} {subject} {no} {denied} {end}")
    short = shorten([sentence], mode)[0].text.lower()
    assert "black" not in short and "right" not in short and not is_negated(short)
    assert {"man", "woman", "dog", "boy", "girl", "cat"} & set(short.split())


@pytest.mark.parametrize(
    ("sentence", "positive"),
    [
        ("The person who is NOT in black", "the person who is in black"),
        ("the man without a hat", "the man with a hat"),
        ("the dog that isn’t running", "the dog that is running"),
        ("guy you cant see", "guy you can see"),
        ("the cat that won't move", "the cat that will move"),
        ("no shirt", "shirt"),
        ("bike with no one on it", "bike with someone on it"),
        ("the non-black dog", "the black dog"),
        ("neither red nor blue", "red or blue"),
        ("left dog, not the black one", "left dog, the black one"),
        ("all dogs but the black one", "all dogs the black one"),
        ("not", "not"),
    ],
)
def test_a_negated_sentence_is_affirmed(sentence, positive):
    assert is_negated(sentence) and affirmed(sentence) == positive


@pytest.mark.parametrize(
    "sentence", ["A  knot, a Note", "player no. 7", "small but fast", "nothing but the dog", ""]
)
def test_other_sentences_change_only_their_case(sentence):
    assert not is_negated(sentence) and affirmed(sentence) == sentence.lower()
