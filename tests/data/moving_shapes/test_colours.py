"""Sentences that leave out colours or motions, and objects that differ in colour alone."""

import hashlib
from dataclasses import replace
from itertools import combinations

import pytest

from losh.core.params import MovingShapesParams
from losh.data.moving_shapes.generate import mix_of
from losh.data.moving_shapes.language import describe_scene
from losh.data.moving_shapes.scene import COLOURS
from losh.data.moving_shapes.truth import referents

SIZES = {"train_videos": 1, "test_videos": 1, "num_frames": 16, "height": 96, "width": 128}
MOTION_VERBS = {"moving", "going", "circling", "bouncing", "jumping", "still", "past"}


def scenes(**changes):
    params = MovingShapesParams(kind="moving_shapes", seed=1, **SIZES, **changes)
    mixes = [mix_of(params, split, 0) for split in ("train", "test")]
    return [describe_scene(seed, 16, 96, 128, mixes[seed % 2]) for seed in range(20)]


def texts(found):
    return [one.text for _, described in found for one in described]


def test_earlier_parameters_give_the_sentences_of_earlier_releases():
    digest = hashlib.sha256("\n".join(texts(scenes())).encode()).hexdigest()
    assert digest[:12] == "b242b7a96ffb"


@pytest.mark.parametrize(
    ("changes", "left_out"),
    [
        ({"unnamed_colours": [*COLOURS]}, {*COLOURS}),
        ({"unnamed_colours": ["red", "green", "blue"]}, {"red", "green", "blue"}),
        ({"motion_words": False, "training_actions": 1.0}, MOTION_VERBS),
    ],
)
def test_without_some_words_a_sentence_still_names_one_object(changes, left_out):
    found = scenes(**changes)
    said = set(" ".join(texts(found)).split())
    assert not said & left_out and {*COLOURS, "moving"} - left_out <= said
    for scene, described in found:
        for one in described:
            assert [shape.instance for shape in referents(scene, one.meaning)] == [one.instance]


def test_recoloured_objects_differ_in_colour_alone():
    def share(found):
        return sum(
            any(
                a.look != b.look and replace(a.look, colour=b.look.colour) == b.look
                for a, b in combinations(scene.shapes, 2)
            )
            for scene, _ in found
        ) / len(found)

    assert share(scenes()) < 0.3 and share(scenes(recoloured=0.8)) > 0.7


@pytest.mark.parametrize("colours", [["red", "blue"], [*COLOURS]])
def test_objects_have_the_listed_colours(colours):
    found = scenes(colours=colours, recoloured=0.9)
    assert {shape.look.colour for scene, _ in found for shape in scene.shapes} == {*colours}


@pytest.mark.parametrize("colours", [[], ["red"], ["red", "red"]])
def test_fewer_than_two_colours_are_refused(colours):
    with pytest.raises(ValueError, match="two different colours"):
        scenes(colours=colours)
