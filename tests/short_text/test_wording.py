"""What an expression says outright."""

import pytest

from losh.short_text.wording import class_of, heading_of, is_still, places_of, subject_of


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
        ("a middle-aged man in a red top lifts his left arm in front of a wall", [], 0),
        ("the smallest bird at the top right", ["right", "top", "far"], 0),
    ],
)
def test_places_are_told_from_directions(text, places, heading):
    assert (places_of(text), heading_of(text)) == (places, heading)


def test_rest_is_the_subjects_own():
    assert is_still("a parked car")
    assert not is_still("a man standing up") and not is_still("a bus driving past parked cars")


def test_denied_motion_is_rest():
    assert all(map(is_still, ("the car that isn't moving", "a dog that doesn’t move")))
    assert is_still("the one that does not move") and not is_still("an elephant moving left")
