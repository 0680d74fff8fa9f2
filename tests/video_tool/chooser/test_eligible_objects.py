"""Which objects a sentence may choose, by their kind."""

import pytest
from fixtures.phrasings import STREET

from losh.video_tool.chooser.appearance import CUES
from losh.video_tool.chooser.inputs import Motion, Object, Question
from losh.video_tool.chooser.kinds import confirmed_classes, eligible_objects
from losh.video_tool.chooser.presence import Evidence

SMALL, AROUND, BESIDE = (0.1, 0.1, 0.2, 0.2), (0, 0, 0.5, 1), (0.5, 0, 1, 1)
FORK, PHONE = Object("fork", SMALL), Object("cell phone", SMALL)


@pytest.mark.parametrize(
    ("text", "named", "label", "box", "resemblance", "is_eligible"),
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
def test_another_class_is_eligible_only_in_doubt(text, named, label, box, resemblance, is_eligible):
    other = Object(label, box, cues=tuple(resemblance * (cue == "kind") for cue in CUES * 2))
    assert eligible_objects(Question(text, text, [named, other], seen=True)) == [True, is_eligible]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("the boy's bicycle", [False, True, False]),
        ("the boy and his bicycle", [True, True, False]),
        ("the boy and his dog", [True, True, True]),
    ],
)
def test_without_pixels_only_the_labels_tell_the_named_kinds(text, expected):
    assert eligible_objects(Question(text, text, STREET)) == expected


@pytest.mark.parametrize(
    ("text", "label", "confidence", "resemblance", "is_confirmed"),
    [
        ("all the cars", "cell phone", 1, 0, True),
        ("all the cars", "car", 0.5, 0, True),
        ("all the cars", "cell phone", 1, -0.2, False),
        ("the car", "cell phone", 1, 0, False),
        ("all the cars", "person", 1, 0, False),
        ("the cars and the dogs", "cell phone", 1, 0, False),
    ],
)
def test_siglip_counts_a_doubtful_object_among_a_plural(
    text, label, confidence, resemblance, is_confirmed
):
    cues = tuple(resemblance * (cue == "kind") for cue in CUES * 2)
    objects = [Object("car", AROUND), Object(label, BESIDE, confidence, cues=cues)]
    found = confirmed_classes(Question(text, text, objects, seen=True), [0, 1], lambda *_: False)
    assert found == ({1: "car"} if is_confirmed else {})


@pytest.mark.parametrize(
    ("seen", "nested", "expected"),
    [([0, 2], (), [2]), ([0, 1, 2], {0, 2}, [1]), ([0, 1, 2], {1, 2}, [2])],
    ids=["unseen", "on a sure one", "on a confirmed one"],
)
def test_nothing_unseen_and_no_part_of_a_member_is_confirmed(seen, nested, expected):
    objects = [Object("car", AROUND), Object("clock", SMALL), Object("car", BESIDE, 0.5)]
    question = Question("all the cars", "the cars", objects, seen=True)
    assert [*confirmed_classes(question, seen, lambda i, j: {i, j} == nested)] == expected


def cued(label, confidence=1.0, long=0.0, short=None, kind=0.0, **more):
    """An object that SigLIP matches so well with each text."""
    cues = [
        {"match": match, "surroundings": match, "kind": kind}.get(name, 0)
        for match in (long, long if short is None else short)
        for name in CUES
    ]
    return Object(label, BESIDE, confidence, cues=tuple(cues), **more)


@pytest.mark.parametrize(
    ("one", "score", "searched", "is_there"),
    [
        (cued("horse", long=-1.5), 0.02, 1, False),
        (cued("horse", long=0), 0.02, 1, True),
        (cued("horse", long=-1.5), 0.2, 1, True),
        (cued("horse", long=-1.5), 0.2, 30, False),
        (cued("horse", long=-2.5, short=0), 0.02, 1, True),
        (cued("fork", 0.9, long=-2), 0, 0, True),
        (cued("fork", 0.3, long=-2), 0, 1, False),
    ],
    ids=["weak", "looks", "score", "long video", "wrong detail", "class", "doubted class"],
)
def test_the_evidence_for_a_kind_adds_up(one, score, searched, is_there):
    assert (Evidence.of(one, ("fork",), score, searched).odds >= 0) == is_there


@pytest.mark.parametrize(
    ("text", "odds", "other", "is_eligible"),
    [
        ("the rope of the man in black", 1, cued("person", odds=2), False),
        ("the rope of the man in black", -3, cued("person", odds=2), True),
        ("the rope dancer", 1, cued("person", odds=2, found=0.6), True),
        ("red shirt", 4, cued("person", odds=-4), True),
        ("the rope in white", 4, cued("truck", odds=-1), False),
        ("the rope in white", 1, cued("truck", odds=-1), True),
    ],
    ids=["holder", "no rope", "found", "wearer", "colour", "in doubt"],
)
def test_the_odds_decide_where_no_detector_is_sure(text, odds, other, is_eligible):
    thing = Object("rope", SMALL, 0, 0.5, odds=odds)
    question = Question(text, text, [thing, other], seen=True, searched=True)
    assert eligible_objects(question)[1] == is_eligible


@pytest.mark.parametrize(("kind", "is_eligible"), [(-1, True), (-2, False)])
def test_a_passing_member_leaves_room_for_what_looks_like_one(kind, is_eligible):
    passing = Object("car", SMALL, motion=Motion(0.8), odds=5)
    question = Question("the car", "the car", [passing, cued("boat", kind=kind, odds=-4)], True)
    assert eligible_objects(question) == [True, is_eligible]
