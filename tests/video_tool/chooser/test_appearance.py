"""The appearance cues, and the calibration error by which probabilities are judged."""

import numpy as np
import pytest

from losh.core.media.masks import encode
from losh.video_tool.chooser.appearance import (
    COLOURS,
    CUES,
    MATCHES,
    PROBES,
    Appearance,
    captions_of,
    colour_shares,
    cues_of,
)
from losh.video_tool.evaluate.boxes import calibration_error
from losh.video_tool.pretrained.siglip import surroundings

PAINTS = {
    "black": (15, 15, 25),
    "white": (240, 238, 235),
    "gray": (120, 122, 125),
    "brown": (110, 70, 35),
    "red": (200, 20, 30),
    "orange": (250, 140, 20),
    "yellow": (235, 220, 40),
    "green": (40, 150, 60),
    "blue": (30, 70, 190),
    "purple": (120, 40, 170),
    "pink": (250, 160, 180),
}


@pytest.mark.parametrize("name", COLOURS)
def test_only_the_masks_pixels_are_named(name):
    image, mask = np.zeros((4, 4, 3), np.uint8), np.tri(4, dtype=bool)
    image[mask], image[~mask] = PAINTS[name], (0, 255, 255)
    assert colour_shares(image, mask)[COLOURS.index(name)] == 1


def test_cues_follow_the_colours_and_the_sex_of_people():
    probes = np.eye(len(PROBES))
    like = [
        ("a person wearing red", "a woman"),
        ("a person wearing blue", "a man"),
        ("a red thing",),
    ]
    embeddings = 0.05 * np.array([sum(probes[PROBES.index(x)] for x in texts) for texts in like])
    shares = np.eye(len(COLOURS))[[COLOURS.index(name) for name in ("red", "blue", "red")]]
    looks = Appearance(["person", "person", "car"], embeddings, 0 * embeddings, shares)
    _, colour, pixels, sex, *_ = cues_of(
        looks, "a lady in red by a man", lambda _: probes[0], probes
    ).T
    assert min(colour[[0, 2]]) > 0 > colour[1] and min(pixels[[0, 2]]) > 0 > pixels[1]
    assert sex[0] > 0 > sex[1] and sex[2] == 0
    red, blue, both = (
        cues_of(looks, text, lambda _: probes[0], probes)[:, 1:3]
        for text in ("a red one", "a blue one", "a red one with blue stripes")
    )
    assert both == pytest.approx((red + blue) / 2**0.5)
    assert not cues_of(looks, "the left one", lambda _: probes[0], probes)[:, 1:5].any()


def test_siglip_reads_neither_the_article_nor_the_negation():
    assert captions_of("The person who is not in black") == ("a person who is in black", "a person")


def test_a_noun_fits_worse_than_the_class_that_an_object_is_of():
    probes = np.eye(len(PROBES))
    seen = 0.06 * probes[[PROBES.index("a dog")]]
    looks = Appearance(["dog"], seen, seen, np.zeros((1, len(COLOURS))))
    dog, cat = (
        cues_of(looks, text, lambda caption: probes[PROBES.index(caption)], probes)[0, 4]
        for text in ("the dog", "the cat")
    )
    assert (dog, cat) == (0, -2)


def test_each_view_has_its_own_match():
    axes = np.eye(len(PROBES))
    looks = Appearance(["person"] * 2, 0.1 * axes[[0, 1]], 0.1 * axes[[1, 0]], np.zeros((2, 11)))
    cues = cues_of(looks, "someone playing golf", lambda _: axes[0], axes)
    assert cues[:, [CUES.index(name) for name in MATCHES]].argmax(0).tolist() == [0, 1]


@pytest.mark.parametrize("left", [0, 45, 90])
def test_the_surroundings_show_what_is_near_and_not_what_is_far(left):
    image, mask = np.zeros((60, 100, 3), np.uint8), np.zeros((60, 100), bool)
    mask[10:50, left : left + 10] = True
    distance = abs(np.arange(100) - (left + 5))
    image[:, (distance > 6) & (distance < 10), 0] = image[:, distance > 15, 1] = 255
    red, green, _ = surroundings(image, encode(mask), 32).max((0, 1))
    assert (red, green) == (255, 0)


def test_calibration_error():
    probabilities = np.array([0.95, 0.95, 0.25, 0.25, 0.25, 0.25])
    assert calibration_error(probabilities, np.array([1, 0, 1, 0, 0, 0])) == pytest.approx(0.15)


def test_what_the_subject_lacks_counts_against_whoever_has_it():
    axes = np.eye(len(PROBES))
    captions, seen = {"a man": axes[0], "a man with a hat": axes[1]}, 0.1 * axes[[1, 2]]
    looks = Appearance(["person"] * 2, seen, seen, np.zeros((2, 11)))
    hatted, bare = cues_of(looks, "the man without a hat", captions.__getitem__, axes)[:, 0]
    assert bare > hatted
