"""An adjective is no part of a subject's name, although it could be a noun."""

import pytest
from fixtures.discs import NINE, ask

from losh.video_tool.sentences.grammar import parse
from losh.video_tool.trained_head.words import kinds_of
from losh.video_tool.words.wording import subject_name


@pytest.mark.parametrize(
    ("sentence", "kind", "words"),
    [
        ("the wet road", "road", "wet"),
        ("the dry cracked roads on the left", "road", "dry cracked"),
        ("the wet black road", "road", "wet black"),
        ("the wet, dirty road", "road", "wet dirty"),
        ("the rusty fire hydrant", "fire hydrant", "rusty"),
        ("a sleeveless dress", "dress", "sleeveless"),
        ("the fibrous tissue", "tissue", "fibrous"),
        ("small orange plain circle standing still", "circle", "orange plain"),
        ("the orange small dog", "dog", "orange"),
        ("the orange fluffy cat", "cat", "orange fluffy"),
        ("large orange plain square moving left", "square", "orange plain"),
        ("the olive green jacket", "jacket", "olive green"),
        ("the cyan small circle", "circle", "cyan"),
        ("the olive on the left", "olive", ""),
        ("the ripe orange", "orange", "ripe"),
        ("the ripe orange on the table", "orange", "ripe table"),
        ("the dirty wet suit", "wet suit", "dirty"),
        ("the orange on the table", "orange", "table"),
        ("orange near bowl", "orange", "bowl"),
        ("the orange slice", "orange slice", ""),
        ("the wet suit", "wet suit", ""),
        ("two hot dogs", "hot dog", ""),
        ("the hot air balloon", "hot air balloon", ""),
        ("the traffic light", "traffic light", ""),
        ("the safe on the left", "safe", ""),
    ],
)
def test_the_grammar_and_the_scores_name_one_subject(sentence, kind, words):
    (phrase,) = parse(sentence).phrases
    assert (phrase.kind, " ".join(phrase.words)) == (kind, words)
    assert subject_name(sentence) == kind


def test_a_plain_is_a_subject():
    assert subject_name("the plain") == "plain"
    assert subject_name("the grassy plain") == "plain"
    assert ask("the plain", {"the plain": {1: NINE[0]}})[0] == [1]


def test_a_model_learns_one_kind_and_answers_for_it():
    assert {*kinds_of([(1, "the wet road"), (2, "the dry road")]).values()} == {"road"}
    assert ask("the wet road", {"the road": {1: NINE[0]}})[0] == [1]


def test_a_trained_orange_does_not_claim_the_colour():
    phrases = {"the orange": {1: NINE[0]}, "the orange plain circle": {2: NINE[1]}}
    assert ask("the orange plain circle", phrases)[0] == [2]
    assert ask("the orange", phrases)[0] == [1]
