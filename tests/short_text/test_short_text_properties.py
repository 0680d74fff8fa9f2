"""What holds of the short text of any sentence."""

import re

from hypothesis import given, settings
from hypothesis import strategies as st

from losh.short_text import words
from losh.short_text.shorten import shorten

SEEDED = settings(derandomize=True, database=None, deadline=None, max_examples=100)
MODES = st.sampled_from(["subject", "subject_with_position"])
LISTS = (words.FUNCTION_WORDS, words.PLACES, words.COMMANDS_OR_NOUNS, words.VERBS, words.BEINGS)
WORD = st.one_of(*(st.sampled_from(sorted(names)) for names in LISTS), st.text(max_size=4))
ENDING = st.sampled_from(["", "", "", ",", ".", "?", "'s", "n’t", "ing", '"'])
SENTENCE = st.lists(st.tuples(WORD, ENDING).map("".join), min_size=1, max_size=9).map(" ".join)


def one_of(choices):
    return st.sampled_from(choices.split("|"))


@SEEDED
@given(SENTENCE.filter(str.strip), MODES)
def test_a_short_text_is_one_line_of_the_sentences_own_words_in_their_order(sentence, mode):
    (short,) = shorten([sentence], mode)
    assert short.text and short.text == " ".join(short.text.split())
    remaining = iter(re.findall(r"\w+", sentence))
    assert all(word in remaining for word in re.findall(r"\w+", short.text))
    assert short.step != "whole" or short.text.split() == sentence.split()


@SEEDED
@given(
    one_of("|Please find|Can you track|I’d like to see|Where's|In this clip,|After a while, show"),
    st.tuples(one_of("a|the"), one_of("|red|small black"), one_of("dog|can|bear|train|kite|fly")),
    one_of("that falls|moving away|under a tree|which doesn't move"),
    one_of("|.|?|, please"),
    st.sampled_from([str, str.upper, str.title]),
    MODES,
)
def test_the_subject_survives_what_is_typed_around_it(opening, subject, rest, end, case, mode):
    subject = " ".join(filter(None, subject))
    assert shorten([case(f"{opening}  {subject}\t{rest}{end}")], mode)[0].text == case(subject)


@SEEDED
@given(st.text(max_size=12) | st.text("'’\"n t.,-(?\u200b\0\xa0İ", max_size=8), MODES)
def test_any_text_has_a_short_text(text, mode):
    assert bool(shorten([text], mode)[0].text.strip()) == bool(text.strip())
