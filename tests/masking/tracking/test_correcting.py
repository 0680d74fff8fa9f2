"""Several boxes and points for one object: in their frame, and through the video."""

from types import SimpleNamespace

import numpy as np
import pytest

from losh.core.media.masks import decode, encode
from losh.errors import UserError
from losh.masking.candidates.candidate import Candidate
from losh.masking.tracking.clicks import apply_clicks
from losh.masking.tracking.correcting import correct, share_out
from losh.masking.zero_shot.find import make_model
from losh.networks.pretrained.prompts import Outline, Prompt
from losh.predict.clips import ArrayClip

CLIP = ArrayClip(np.random.default_rng(0).integers(0, 255, (4, 48, 64, 3), np.uint8))
PARTS = {"a": (0, 8), "b": (8, 16), "c": (30, 38)}
"""Columns of three things in a picture; a and b touch."""


def things(names):
    mask = np.zeros((8, 40), bool)
    for name in names.strip("-"):
        mask[:, slice(*PARTS[name])] = True
    return encode(mask)


def click(name, frame=0):
    """A small letter adds its thing, and a capital excludes it."""
    return Prompt(frame, point=(PARTS[name.lower()][0] + 4, 4), exclude=name.isupper())


def under(x):
    return things(next(name for name, (left, right) in PARTS.items() if left <= x < right))


@pytest.mark.parametrize(
    ("before", "clicks", "proposed", "after"),
    [
        ("-", "ab", "b", "ab"),  # SAM 2 forgets a, and it stays
        ("a", "b", "abc", "ab"),  # c lies elsewhere
        ("abc", "B", "a", "ac"),
        ("ab", "B", "ab", "a"),  # SAM 2 disobeys
        ("ab", "aB", "-", "a"),  # it would undo an earlier point
        ("a", "aC", "b", "a"),
        ("c", "C", "-", "-"),
    ],
)
def test_a_point_changes_only_the_part_around_it(before, clicks, proposed, after):
    sam = SimpleNamespace(
        encode=lambda image: SimpleNamespace(size=(8, 40)),
        segment=lambda frame, where, several: [(under(where[0]), 1.0)],
        corrected=lambda *_: things(proposed),
    )
    assert apply_clicks(sam, None, things(before), [*map(click, clicks)]) == things(after)
    boxes = [Prompt(0, (0, 0, 8, 8)), Prompt(0, (30, 0, 38, 8))]
    assert apply_clicks(sam, None, things("b"), boxes) == things("ac")


@pytest.mark.parametrize(
    ("track", "clicks", "expected"),
    [
        ("a a a a a", {2: "b"}, "ab ab ab ab ab"),
        ("abc abc abc abc abc abc", {0: "B", 4: "C"}, "ac a a a a a"),
        ("a a a a a", {0: "b", 2: "a"}, "ab ab ab ab ab"),
        ("a c c c c c c", {0: "a", 5: "aC"}, "a a a a a a a"),
        ("a a c c c - c", {3: "C"}, "a a - - - - c"),
        ("c c c c c", {1: "C", 2: "C"}, "- - - - -"),
    ],
)
def test_corrections_add_up_and_spread_both_ways(track, clicks, expected):
    def apply(mask, given):
        pixels = decode(mask) if mask else np.zeros((8, 40), bool)
        for one in given:
            pixels[decode(under(one.point[0]))] = not one.exclude
        return encode(pixels)

    def follow(prompts, numbers):
        assert isinstance(prompts[0], Outline) and prompts[0].frame == numbers[0]
        return ((t, prompts[0].mask) for t in numbers)

    given = [click(name, t) for t, names in clicks.items() for name in names]
    corrected = correct([*map(things, track.split())], given, apply, follow)
    assert corrected == [*map(things, expected.split())]


def test_a_point_goes_to_the_nearest_object_and_one_that_excludes_to_all():
    shares = share_out([click("b"), click("A")], [[things("c")], [None], [things("a")]])
    assert shares == [[click("A")], [click("A")], [click("b"), click("A")]]


@pytest.mark.parametrize("is_option", [False, True])
def test_a_model_obeys_every_point_of_a_target(params, is_option):
    model, whole = make_model("losh_sam2", params), encode(np.ones(CLIP.size, bool))
    first = Candidate(0.5, [whole] * 4) if is_option else Prompt(0, (4, 4, 30, 30))
    points = [Prompt(2, point=(x, x), exclude=x > 20) for x in (5, 15, 25, 35)]
    masks = [one.mask(CLIP.size) for _, (one,) in model.follow(CLIP, [[first, *points]])]
    assert [masks[2][x, x] for x in (5, 15, 25, 35)] == [True, True, False, False]


@pytest.mark.parametrize(
    ("target", "message"),
    [
        ([Prompt(0, point=(1, 1), exclude=True)], "all points exclude"),
        ([Prompt(0, point=(1, 1)), Prompt(0, (1, 1, 5, 5), exclude=True)], "only a point"),
        ([Prompt(0, point=(1, 1)), Prompt(9, point=(1, 1))], "no frame 9"),
    ],
)
def test_a_wrong_prompt_is_refused_wherever_it_stands(params, target, message):
    with pytest.raises(UserError, match=message):
        next(make_model("losh_sam2", params).follow(CLIP, [target]))
