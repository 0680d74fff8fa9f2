"""What an expression says outright."""

import pytest

from losh.video_tool.words.classes import class_of, names_class
from losh.video_tool.words.noun_phrases import ALL, count_of, subject_of, target_nouns
from losh.video_tool.words.scope import split_lack
from losh.video_tool.words.wording import heading_of, is_still, places_of, rest_of


@pytest.mark.parametrize(
    ("text", "subject", "kind"),
    [
        ("A woman with a dog.", "woman", "person"),
        ("the left black and white dogs running", "black and white dogs", "dog"),
        ("a hot dog on a plate", "hot dog", "hot dog"),
        ("there is a running boy", "running boy", "person"),
        ("the man's hat", "man's hat", None),
        ("a dog leash", "dog leash", None),
        ("a leash held by a man", "leash", None),
        ("a leash attached to a dog", "leash", None),
        ("a long haired girl", "long haired girl", "person"),
        ("man kicks ball", "man", "person"),
        ("a baby elephant", "baby elephant", None),
        ("left", "left", None),
    ],
)
def test_the_subject_and_its_class(text, subject, kind):
    assert subject_of(text) == subject
    assert class_of(subject, ["person", "dog", "hot dog"]) == kind


@pytest.mark.parametrize(
    ("text", "places", "heading"),
    [
        ("the cat on the left", ["left"], 0),
        ("a cat walking to the left", [], -1),
        ("a cat walking to the left of a tree", ["left"], 0),
        ("the cat in the middle runs from left to right", ["middle"], 1),
        ("a bus driving right to left", [], -1),
        ("The man walking left to the door", [], -1),
        ("the man walking left towards the door", [], -1),
        ("Not walking left", [], 1),
        ("The man right beside the bench", [], 0),
        ("the man on the right behind the car", ["right"], 0),
        ("the bag left on the floor", [], 0),
        ("the fox facing towards the left", [], 0),
        ("a man riding a bike to the right", [], 1),
        ("a bird flies to the left of the screen", [], -1),
        ("the third plane from left to right", ["left"], 0),
        ("second person left to right", ["left"], 0),
        ("the second car drives from left to right", [], 1),
        ("the man who is not the referee walks left", [], -1),
        ("the man walking not left but right", [], 1),
        ("the left dog plays with the right one", ["left"], 0),
        ("the left dog and the right dog", ["left", "right"], 0),
        ("a middle-aged man in a red top lifts his left arm in front of a wall", [], 0),
        ("the smallest bird at the top right", ["right", "top", "far"], 0),
    ],
)
def test_places_are_told_from_directions(text, places, heading):
    assert ([*places_of(text)], heading_of(text)) == (places, heading)


def test_rest_is_the_subjects_own():
    assert is_still("a parked car")
    assert not is_still("a man standing up") and not is_still("a bus driving past parked cars")


def test_a_passenger_is_not_said_to_rest():
    for how in ("standing on a blue car", "sitting in the boat", "seated on his horse"):
        assert rest_of(f"a man {how}") == 0
    for how in ("sitting on a bench by the car", "sitting in a parked car", "standing by a car"):
        assert rest_of(f"a man {how}") == 1
    assert rest_of("a man standing in the train station") == 1


def test_denied_motion_is_rest():
    assert all(map(is_still, ("the car that isn't moving", "a dog that doesn’t move")))
    assert is_still("the one that does not move") and not is_still("an elephant moving left")


@pytest.mark.parametrize(
    ("text", "places", "denied"),
    [
        ("the dog that isn't on the left", ["left"], True),
        ("everyone except man standing in the middle", ["middle"], True),
        ("not the biggest one", ["near"], True),
        ("the man on the left without a hat", ["left"], False),
        ("the man not in black on the left", ["left"], False),
        ("the man on the left, not the one on the right", ["left"], False),
    ],
)
def test_a_negation_denies_only_its_own_place(text, places, denied):
    assert [*places_of(text).items()] == [(place, -1 if denied else 1) for place in places]


def test_denied_rest_is_motion():
    assert [rest_of(f"the car that is not {how}") for how in ("parked", "driving")] == [-1, 1]
    for text in ("the man not sitting", "the man not moving left", "a man still walking"):
        assert rest_of(text) == 0


def test_a_count_is_the_subjects_own():
    counts = {"find both dogs": 2, "the 3 black and white cows": 3, "the two on the left": 2}
    counts |= {"all four of them": 4, "the whole herd": ALL, "all of them": ALL}
    others = ["two from the left", "one of the two dogs", "two tone car", "two dogs and a cat"]
    counts |= dict.fromkeys([*others, "all black dog", "the dog between two men", ""], 0)
    assert {text: count_of(text) for text in counts} == counts


@pytest.mark.parametrize(
    ("text", "places", "rest", "lacked"),
    [
        ("the woman next to the man without a hat", [], 0, ""),
        ("the dog beside a boy who has no shoes", [], 0, ""),
        ("the woman next to the man, without a hat", [], 0, "a hat"),
        ("a man on a horse without a helmet", [], 0, "a helmet"),
        ("a man standing on a wagon", [], 0, ""),
        ("a child sitting in a wheelbarrow", [], 0, ""),
        ("a man standing on the left", ["left"], 1, ""),
        ("the man beside a parked car", [], 0, ""),
        ("the girl behind the man who is sitting", [], 0, ""),
        ("the girl behind the man is sitting", [], 1, ""),
        ("a man raising his lower leg", [], 0, ""),
        ("a boy lifting the front wheel", [], 0, ""),
        ("the girl holding the smallest cat", [], 0, ""),
        ("the woman looking at the man on the left", [], 0, ""),
        ("the woman holding a baby on the left", ["left"], 0, ""),
        ("the bottle on the top shelf", ["top"], 0, ""),
        ("the hat of the man on the left", ["left"], 0, ""),
    ],
)
def test_a_place_a_rest_and_a_lack_belong_to_their_own_noun(text, places, rest, lacked):
    assert ([*places_of(text)], rest_of(text), split_lack(text)[1]) == (places, rest, lacked)


def test_any_usual_noun_names_its_classes():
    labels = ["bicycle", "motorcycle", "cup", "wine glass", "dog", "hot dog", "person", "surfboard"]
    named = {"bmx bike": labels[:2], "glass": labels[2:4], "wine glass": ["wine glass"]}
    named |= {"hot dog": ["hot dog"], "surfer": ["person"], "surf-board": ["surfboard"], "pig": []}
    assert {thing: [x for x in labels if names_class((thing,), x)] for thing in named} == named


@pytest.mark.parametrize(
    ("text", "is_person"),
    [
        *((f"the {noun}", False) for noun in ("record player", "old DVD players", "table runner")),
        *((f"a {noun}", False) for noun in ("dream catcher", "screw driver", "jet fighter")),
        *((f"the {noun}", True) for noun in ("tall player", "tennis player", "bus driver")),
        ("the left volleyball player", True),
    ],
)
def test_a_compound_of_an_agent_noun_need_not_be_a_person(text, is_person):
    assert names_class(tuple(target_nouns(text)), "person") == is_person
    assert is_person or class_of(subject_of(text), ["person"]) is None
