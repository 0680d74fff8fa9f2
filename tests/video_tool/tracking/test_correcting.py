"""Several boxes and points for one object: in their frame, and through the video."""

from types import SimpleNamespace

import numpy as np
import pytest

from losh.core.media.masks import decode, encode
from losh.errors import UserError
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.prompts import Outline, Prompt
from losh.video_tool.tracking.clicks import apply_clicks
from losh.video_tool.tracking.correcting import assign_prompts, correct
from losh.video_tool.zero_shot.find import make_model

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
        ("ab", "A", "-", "b"),  # SAM 2 would drop the man for a click on his head
        ("abc", "A", "c", "c"),  # one of two separate objects goes whole
    ],
)
def test_a_point_changes_only_the_part_around_it(before, clicks, proposed, after, monkeypatch):
    monkeypatch.setattr(f"{apply_clicks.__module__}.outline", lambda *a: (under(a[2].box[0]), 1.0))
    sam = SimpleNamespace(
        encode=lambda image: SimpleNamespace(size=(8, 40)),
        segment=lambda frame, where, several: [(under(where[0]), 1.0)],
        corrected=lambda *_: things(proposed),
    )
    image = np.zeros((8, 40, 3), np.uint8)
    assert apply_clicks(sam, image, things(before), [*map(click, clicks)]) == things(after)
    boxes = [Prompt(0, (0, 0, 8, 8)), Prompt(0, (30, 0, 38, 8))]
    sam.encode = pytest.fail  # boxes are outlined in close-ups
    assert apply_clicks(sam, image, things("b"), boxes) == things("ac")


def corrected(track, clicks, seen=None, keys=()):
    """Correct a track. SAM 2 follows the things of a prompt where they are `seen`."""
    seen = (seen or "abc " * len(track.split())).split()

    def apply(mask, given):
        pixels = decode(mask) if mask and given[0].point else np.zeros((8, 40), bool)
        for one in given:
            pixels[decode(under((one.point or one.box)[0]))] = not one.exclude
        return encode(pixels)

    def follow(prompts, numbers):
        assert isinstance(prompts[0], Outline) and prompts[0].frame == numbers[0]
        for t in numbers:
            yield t, encode(decode(prompts[0].mask) & decode(things(seen[t])))

    masks = correct([*map(things, track.split())], clicks, apply, follow, keys)
    names = {str(things(name)): name for name in ("-", "a", "b", "c", "ab", "ac", "bc", "abc")}
    return " ".join(names[str(mask)] for mask in masks)


def box(name, frame):
    return Prompt(frame, (PARTS[name][0], 0, PARTS[name][1], 8))


@pytest.mark.parametrize(
    ("track", "clicks", "expected"),
    [
        ("a a a a a", {2: "b"}, "ab ab ab ab ab"),
        ("abc abc abc abc abc abc", {0: "B", 4: "C"}, "a a a a a a"),
        ("a a a a a", {0: "b", 2: "a"}, "ab ab ab ab ab"),
        ("a a a a a a a", {0: "a", 3: "c", 6: "b"}, "abc abc abc abc abc abc abc"),
        ("a a a a a", {0: "c", 3: "C"}, "ac a a a a"),
        ("a c c c c c c", {0: "a", 5: "aC"}, "a a a a a a a"),
        ("a a c c c - c", {3: "C"}, "a a - - - - c"),
        ("c c c c c", {1: "C", 2: "C"}, "- - - - -"),
    ],
)
def test_corrections_add_up_and_spread_both_ways(track, clicks, expected):
    given = [click(name, t) for t, names in clicks.items() for name in names]
    assert corrected(track, given) == expected


@pytest.mark.parametrize("first", [[click("a")], [box("a", 0)], [box("a", 0), box("a", 2)]])
def test_what_a_point_adds_is_in_every_frame_that_shows_it(first):
    clicks, seen = [*first, click("c", 4)], "ac a ac ac c c"
    assert corrected("a a a a - -", clicks, seen, first[:1]) == seen


def test_what_a_point_removes_leaves_the_frame_of_the_box_too():
    first = box("a", 0)
    assert corrected("ab ab ab ab", [first, click("B", 2)], keys=[first]) == "a a a a"


@pytest.mark.parametrize(("first", "second"), [(0, 4), (4, 0)])
def test_a_box_does_not_replace_the_mask_of_another_box(first, second):
    boxes = [box("a", first), box("c", second)]
    found = corrected("a a a a a", boxes, keys=boxes[:1]).split()
    assert (found[first], found[second]) == ("a", "c")


@pytest.mark.parametrize("more", [[], [click("B", 3)], [click("c", 3)], [box("a", 3)]])
def test_a_point_that_is_obeyed_changes_nothing(more):
    """SAM 2 never draws a mask the same way twice, so it must be asked the same, and no more."""

    def questions(clicks):
        asked = []

        def apply(mask, given):
            asked.append(given[-1])
            return things("ac" if given[-1] == click("c", 3) else "a")

        def follow(prompts, numbers):
            asked.append((prompts, numbers))
            return ((t, prompts[0].mask) for t in numbers)

        track = [things("a" if click("c", 3) in more else "ab")] * 6
        return correct(track, clicks, apply, follow, clicks[:1]), asked

    clicks = [box("a", 0), *more]
    other = "c" if click("c", 3) in more else "C"
    for obeyed in [click(name, t) for name in ("a", other) for t in (0, 1, 5)]:
        assert questions([*clicks, obeyed]) == questions(clicks)
    assert more or not questions(clicks)[1]


def test_a_point_goes_to_the_nearest_object_and_one_that_excludes_to_all():
    shares = assign_prompts([click("b"), click("A")], [[things("c")], [None], [things("a")]])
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
