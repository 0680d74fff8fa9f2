"""What a sentence asks to mask; the answers are model-labelled."""

import subprocess
import sys

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from losh.short_text import words
from losh.short_text.negation import affirmed
from losh.video_tool.predict.inverse import inverse_of
from losh.video_tool.words.noun_phrases import WORN_OR_CARRIED, target_nouns
from losh.video_tool.words.scope import split_lack

THINGS = """
the woman's jacket | jacket
the jacket of the woman | jacket
the bag that he carries | bag
the dogs' red bowls | bowl
mans hat | hat
her bag | bag
the boy and his bicycle | boy, bicycle
the woman and the dogs | woman, dog
the cat, the dog and the bird | cat, dog, bird
the dog on the left and the cat on the right | dog, cat
the man in a hat and the woman in red | man, woman
the left dog and the right dog | dog
a man in a hat and a coat | man
a man with a dog and a cat | man
the ball between the boy and the girl | ball
a man in a black and white shirt | man
both dogs | dog
all the people | person
everyone | person
everyone except the woman | person
three puppies | puppy
the knives | knife
wine glasses | wine glass
blue jeans | jeans
a black and white dog | dog
the second goldfish from the left | goldfish
second from left zebra | zebra
one of the dogs | dog
a slice of pizza | pizza
the crane circles slowly | crane
the dog barks | dog
the crane hoists a beam | crane
a go-kart driven by a boy | go-kart
Can you segment the white car turning left? | car
the parked car | car
the running dog | dog
left parking meter | parking meter
the traffic light | traffic light
light blue teddy bear | teddy bear
orange on the left | orange
the orange cat | cat
the orange and the apple | orange, apple
sorry top photo second man | man
baby elephant | baby elephant
biggest hot dog | hot dog
sheep top left | sheep
red shirt | shirt
blue shirt guy | guy
chocolate covered donut | donut
the person who is not in black | person
not the dog but the cat | cat
not the nearest pizza | pizza
no glasses man | man
the man on a bike and his bike | man, bike
what the man is holding |
not the dog |
the left one |
the one in the red shirt |
top right |
blue |
2nd from right |
left of the dog |
holding a cup |
everything except the woman |
"""


@pytest.mark.parametrize("line", THINGS.strip().splitlines())
def test_the_nouns_to_mask(line):
    sentence, things = line.split(" |")
    assert ", ".join(target_nouns(sentence)) == things.strip()


def test_nouns_of_a_body_are_listed_as_they_are_named():
    assert {target_nouns(s)[0] for s in ("red shorts", "his feet", "her bags")} <= WORN_OR_CARRIED
    assert "dog" not in WORN_OR_CARRIED


@pytest.mark.parametrize(
    ("sentence", "inverse"),
    [
        ("everything except the woman", "the woman"),
        ("Everything but the dog on the left.", "the dog on the left"),
        ("everything other than Anna's bag", "Anna's bag"),
        ("please mask everything in the video apart from the car", "the car"),
        ("everything else, except for the cats", "the cats"),
        ("all but the horse", "the horse"),
        ("the background", ""),
        ("Segment the whole background, please", ""),
        ("the man in the background", None),
        ("in the background", None),
        ("background dancer", None),
        ("everyone except the woman", None),
        ("all the dogs but the black one", None),
        ("all but one of the dogs", None),
        ("everything except", None),
        ("", None),
    ],
)
def test_the_inverse(sentence, inverse):
    assert inverse_of(sentence) == inverse


LISTS = (words.FUNCTION_WORDS, words.PLACES, words.VERBS, words.BEINGS, {"not", "no", "and", "of"})
WORD = st.one_of(*(st.sampled_from(sorted(names)) for names in LISTS), st.text(max_size=4))
ENDING = st.sampled_from(["", "", "", ",", "-", "'s", "n’t", "ing", "s"])


@settings(derandomize=True, database=None, deadline=None, max_examples=300)
@given(st.lists(st.tuples(WORD, ENDING).map("".join), max_size=9).map(" ".join))
def test_any_text_is_read(sentence):
    things = target_nouns(sentence)
    assert all(things) and len(set(things)) == len(things)
    assert bool(affirmed(sentence)) == bool(sentence)
    assert inverse_of(sentence) is None or "all" in sentence or "background" in sentence


def test_no_tagger_is_loaded():
    code = (
        "import sys; from losh.video_tool.words import wording; wording.target_nouns('a dog');"
        "assert 'spacy' not in sys.modules"
    )
    subprocess.run([sys.executable, "-c", code], check=True)


LACKS = """
a man without a red hat on the left | a man on the left | a red hat
The girl who isn't wearing long trousers | the girl | long trousers
guy in white no hat | guy in white | hat
the boy with no shoes on | the boy | shoes
the woman who does not carry a bag | the woman | a bag
the man with a hat | the man with a hat |
the man who is not on the left | the man who is not on the left |
the man not in black | the man not in black |
pizza without ham or olives | pizza without ham or olives |
the man with no hat and no coat | the man with no hat and no coat |
no glasses guy | no glasses guy |
player no 7 | player no 7 |
"""


@pytest.mark.parametrize("row", LACKS.strip().splitlines())
def test_one_noun_that_the_subject_lacks_is_split_off(row):
    sentence, *parts = map(str.strip, row.split("|"))
    assert split_lack(sentence) == tuple(parts)
