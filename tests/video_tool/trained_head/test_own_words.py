"""Which words of a sentence go to the trained head, and which to the chooser."""

import pytest

from losh.video_tool.trained_head.requests import Vocabulary
from losh.video_tool.trained_head.subjects import Subject
from losh.video_tool.trained_head.words import describe, kind_of, kinds_of


def subject(kind, *texts, whole=(), several=True):
    sentences = [(text, f"the {kind}") for text in texts]
    return Subject(sentences, 1, 0.9, 0.1, True, trusted=True, whole=whole, several=several)


WIRES = "the wire", "the red wire", "the dark blue wire", "the light blue wire"
KNOWN = Vocabulary(
    {
        "wire": subject("wire", *WIRES, whole=WIRES[1:]),
        "nucleus": subject("nucleus", "the nucleus"),
        "tomato": subject("tomato", "the tomato", "the ripe tomato"),
        "intubation tube": subject("intubation tube", "the intubation tube", several=False),
    }
)


@pytest.mark.parametrize(
    ("one", "many"),
    [("nucleus", "nuclei"), ("larva", "larvae"), ("leaf", "leaves"), ("mouse", "mice"),
     ("bacterium", "bacteria"), ("vertebra", "vertebrae"), ("tomato", "tomatoes")],
)  # fmt: skip
def test_a_kind_is_one_in_the_singular_and_the_plural(one, many):
    first, second = describe(f"the largest {one}"), describe(f"all the {many}")
    assert (first.kind, first.several, second.kind, second.several) == (one, False, one, True)


def test_the_ripe_one_is_what_another_sentence_calls_its_object():
    rows = [(1, "the ripe one"), (1, "the tomato on the left"), (2, "the leaf")]
    assert kind_of("the ripe one") == "" and kinds_of(rows)["the ripe one"] == "tomato"


@pytest.mark.parametrize(
    ("sentence", "names"),
    [
        ("the two lowest nuclei", ["nucleus"]),
        ("the ripe one", ["tomato"]),
        ("the tube", ["intubation tube"]),
        ("the suction tube", []),
        ("the dog", []),
    ],
)
def test_a_sentence_names_a_trained_subject_or_none(sentence, names):
    assert KNOWN.subjects_of(sentence) == names


@pytest.mark.parametrize(
    ("sentence", "shown", "excluded", "is_whole"),
    [
        ("the red wire", ["the red wire"], [], True),
        ("both red wires", ["the red wire"], [], False),
        ("the second red wire from the left", ["the red wire"], [], False),
        ("the blue wire", [*WIRES[2:]], [], True),
        ("the wires that are not red", ["the wire"], ["the red wire"], False),
        ("the wire that is not on the left", ["the wire"], [], False),
        ("the intubation tube", ["the intubation tube"], [], True),
    ],
)
def test_the_head_draws_the_own_words_and_the_chooser_gets_the_rest(
    sentence, shown, excluded, is_whole
):
    request = KNOWN.request(sentence, KNOWN.subjects_of(sentence))
    assert [long for long, _ in request.query.shown] == shown
    assert [long for long, _ in request.query.excluded] == excluded
    assert (request.is_whole, request.unknown) == (is_whole, ())


def test_a_record_of_format_5_is_asked_its_own_sentences():
    texts = "the fold on the left", "the fold on the right"
    old = Vocabulary({"fold": subject("fold", *texts, whole=None, several=False)})

    def asked(sentence):
        request = old.request(sentence, old.subjects_of(sentence))
        return [long for long, _ in request.query.shown], request.is_whole

    assert asked("the right fold") == ([texts[1]], True)
    assert asked("the fold that is not on the left") == ([*texts], False)


def test_the_words_of_a_landmark_are_not_the_subjects():
    said = describe("the blue star below the red circle")
    assert (said.kind, said.own) == ("star", ("blue",)) and said.where


def test_digits_belong_to_a_name():
    texts = "the grade 1 tumor", "the grade 3 tumor", "player 7", "player 10"
    kinds = kinds_of(enumerate(texts))
    assert len({describe(text, kinds[text]).meaning for text in texts}) == 4
    kinds = kinds_of(enumerate([*texts, "the largest tumor", "the players"]))
    phrases = [describe(text, kinds[text]).phrase for text in texts]
    assert phrases == ["the grade 1 tumor", "the grade 3 tumor", "the player 7", "the player 10"]
    known = Vocabulary({"player": subject("player", "the player", *phrases[2:])})
    assert known.request("player 10", ["player"]).query.shown == (("the player 10", "the player"),)
    assert known.request("player 9", known.subjects_of("player 9")).unknown == ("9",)


def test_two_colours_are_both_objects_unless_one_object_was_taught_with_them():
    both = describe("the red and blue wires")
    assert not describe("the red wire").words <= both.words  # else blue ones are taught as red
    assert describe("the red wire and the blue wire").meaning == both.meaning
    for taught in "the green and yellow wire", "the green yellow wire":  # the second as 0.5.0 wrote
        known = Vocabulary({"wire": subject("wire", "the wire", "the green wire", taught)})
        request = known.request("both green and yellow wires", ["wire"])
        assert ([long for long, _ in request.query.shown], request.unknown) == ([taught], ())


def test_a_word_of_shape_is_measured_unless_it_was_taught():
    known = Vocabulary({"cell": subject("cell", "the cell", "the round cell")})
    taught, measured = (known.request(f"the {word} cells", ["cell"]) for word in ("round", "dark"))
    assert taught.query.shown[0][0] == "the round cell" and not taught.description.where
    assert measured.description.where and not measured.unknown
