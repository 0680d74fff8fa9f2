"""Which objects a sentence may choose, by their kind."""

import pytest
from fixtures.phrasings import STREET

from losh.bases.objects.appearance import CUES
from losh.bases.objects.inputs import Motion, Object, Question
from losh.bases.objects.kinds import confirmed, contenders

SMALL, AROUND, BESIDE = (0.1, 0.1, 0.2, 0.2), (0, 0, 0.5, 1), (0.5, 0, 1, 1)
FORK, PHONE = Object("fork", SMALL), Object("cell phone", SMALL)


@pytest.mark.parametrize(
    ("text", "named", "label", "box", "resemblance", "contends"),
    [
        ("the white fork on the right", FORK, "bowl", BESIDE, -2, False),
        ("the fork", FORK, "spoon", BESIDE, 0, True),
        ("the fork", FORK, "bowl", AROUND, 0, False),
        ("the fork", Object("fork", SMALL, 0.4), "bowl", BESIDE, -2, True),
        ("the fork", Object("fork", SMALL, motion=Motion(0.8)), "bowl", BESIDE, -2, True),
        ("the hammer", Object("hammer", SMALL, 0, 1), "truck", BESIDE, -2, False),
        ("the phone", PHONE, "person", AROUND, 0, False),
        ("red phone", PHONE, "person", AROUND, 0, True),
        ("the left one", FORK, "bowl", BESIDE, -2, True),
    ],
)
def test_another_class_contends_only_in_doubt(text, named, label, box, resemblance, contends):
    other = Object(label, box, cues=tuple(resemblance * (cue == "kind") for cue in CUES * 2))
    assert contenders(Question(text, text, [named, other], seen=True)) == [True, contends]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("the boy's bicycle", [False, True, False]),
        ("the boy and his bicycle", [True, True, False]),
        ("the boy and his dog", [True, True, True]),
    ],
)
def test_without_pixels_only_the_labels_tell_the_named_kinds(text, expected):
    assert contenders(Question(text, text, STREET)) == expected


@pytest.mark.parametrize(
    ("text", "other", "resemblance", "is_confirmed"),
    [
        ("all the cars", Object("cell phone", BESIDE), 0, True),
        ("all the cars", Object("car", BESIDE, 0.5), 0, True),
        ("all the cars", Object("cell phone", BESIDE), -0.2, False),
        ("the car", Object("cell phone", BESIDE), 0, False),
        ("all the cars", Object("person", BESIDE), 0, False),
        ("the cars and the dogs", Object("cell phone", BESIDE), 0, False),
        ("all the cars", Object("clock", SMALL), 0, False),
        ("all the cars", Object("clock", SMALL, motion=Motion(0.6)), 0, True),
    ],
)
def test_siglip_counts_a_doubtful_thing_among_a_plural(text, other, resemblance, is_confirmed):
    other.cues = tuple(resemblance * (cue == "kind") for cue in CUES * 2)
    objects = [Object("car", AROUND, motion=Motion(0.4)), other]
    expected = {1: "car"} if is_confirmed else {}
    assert confirmed(Question(text, text, objects, seen=True)) == expected
