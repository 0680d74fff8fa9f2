"""What holds of "left" and "right" in any sentence."""

import pytest
from fixtures.phrasings import ADDED, DIRECTED, SEEDED, SIDED
from hypothesis import given
from hypothesis import strategies as st

from losh.short_text.shorten import shorten
from losh.short_text.sides import mirror_words, sides_of
from losh.video_tool.words.wording import heading_of, places_of, rest_of

OTHER = {"left": "right", "right": "left"}


@SEEDED
@given(DIRECTED, ADDED, ADDED)
def test_phrases_at_the_end_keep_a_direction(said, first, second):
    assert heading_of(said.text()) == said.heading
    assert heading_of(f"{said.text()} {first} {second}") == said.heading


@SEEDED
@given(DIRECTED, st.sampled_from(["not", "who isn't", "that is never", "no longer"]), ADDED)
def test_a_negation_turns_a_direction_round(said, negation, added):
    assert heading_of(f"{said.text(negation)} {added}") == -said.heading
    assert heading_of(f"not {said.text()} {added}") == -said.heading


@SEEDED
@given(SIDED)
def test_a_mirrored_sentence_has_the_mirrored_reading(text):
    mirrored = mirror_words(text)
    assert mirror_words(mirrored) == text
    assert [side.role for side in sides_of(mirrored)] == [side.role for side in sides_of(text)]
    assert heading_of(mirrored) == -heading_of(text)
    assert places_of(mirrored) == {OTHER.get(x, x): sign for x, sign in places_of(text).items()}
    assert rest_of(mirrored) == rest_of(text)


@pytest.mark.parametrize(
    "rest",
    [
        "right beside the bench",
        "right behind the car",
        "right by the door",
        "right in front of us",
        "standing right there",
        "left on the floor",
    ],
)
def test_a_word_that_names_no_side_is_neither_mirrored_nor_kept(rest):
    text = f"the dog {rest}"
    assert mirror_words(text) == text and places_of(text) == {}
    assert shorten([text], "subject_with_position")[0].text == "the dog"
