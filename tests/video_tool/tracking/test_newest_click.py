"""Seeded sequences of clicks: the newest wins, and changes only the thing under it."""

from types import SimpleNamespace

import cv2
import numpy as np
import pytest

from losh.core.media.masks import decode, encode
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking.clicks import apply_clicks
from losh.video_tool.tracking.correcting import correct

SIZE, FRAMES = (60, 320), 4
THINGS = {"head": (10, 40), "body": (40, 130), "table": (130, 180), "screen": (240, 290)}
"""Their columns in frame 0. All but the screen touch, and all move to the right."""


def box_at(name, t):
    left, right = THINGS[name]
    return left + 6 * t, 10, right + 6 * t, 50


def thing(name, t):
    left, top, right, bottom = box_at(name, t)
    pixels = np.zeros(SIZE, bool)
    pixels[top:bottom, left:right] = True
    return pixels


def apply(mask, clicks):
    """SAM 2 sees the thing under a point, and doubts a small patch. It corrects nothing."""
    t = clicks[0].frame

    def segment(frame, where, several):
        x, y = map(int, where)
        whole = next(thing(name, t) for name in THINGS if thing(name, t)[y, x])
        patch = np.zeros(SIZE, bool)
        patch[y - 2 : y + 3, x - 2 : x + 3] = True
        return [(encode(whole), 0.9), (encode(whole & patch), 0.1)]

    if clicks[0].box:
        boxed = [name for name in THINGS if Prompt(t, box_at(name, t)) in clicks]
        return encode(np.any([thing(name, t) for name in boxed], axis=0))
    sam = SimpleNamespace(
        encode=lambda _: SimpleNamespace(size=SIZE),
        segment=segment,
        corrected=lambda frame, pixels, given: encode(pixels),
    )
    return apply_clicks(sam, np.zeros((*SIZE, 3), np.uint8), mask, clicks)


def retrack(prompts, numbers):
    """Follow a mask, and draw it a row too high, as SAM 2 never repeats an outline."""
    for t in numbers:
        shift = np.float32([[1, 0, 6 * (t - numbers[0])], [0, 1, -1]])
        moved = cv2.warpAffine(decode(prompts[0].mask).astype(np.uint8), shift, SIZE[::-1])
        yield t, encode(moved > 0)


def corrected(clicks):
    man = [encode(thing("head", t) | thing("body", t)) for t in range(FRAMES)]
    masks = correct(man, clicks, apply, retrack)
    return np.array([decode(mask) if mask else np.zeros(SIZE, bool) for mask in masks])


def shown(masks):
    """Return the frames and names of the things in the masks; none may be there in part."""
    shares = {(t, x): masks[t][thing(x, t)].mean() for t in range(FRAMES) for x in THINGS}
    assert not [(key, share) for key, share in shares.items() if 0.15 < share < 0.85]
    return {key for key, share in shares.items() if share > 0.5}


def point(name, t, exclude, offset=0):
    return Prompt(t, point=(box_at(name, t)[0] + 10 + offset, 25 + offset), exclude=exclude)


@pytest.mark.parametrize("seed", [*range(21), 38, 47, 51, 53, 55, 110, 134])
def test_the_newest_click_wins_and_changes_only_its_thing(seed):
    random, clicks = np.random.default_rng(seed), []
    before = shown(corrected(clicks))
    for _ in range(8):
        name, t = str(random.choice([*THINGS])), int(random.choice([0, 0, 0, 1, 3]))
        is_box = random.random() < 0.12
        exclude = not is_box and ((t, name) in before) == (random.random() < 0.85)
        offset = int(random.choice([0, 0, 2, 12]))
        clicks.append(Prompt(t, box_at(name, t)) if is_box else point(name, t, exclude, offset))
        after = shown(corrected(clicks))
        assert ((t, name) in after) != exclude, clicks
        if not is_box:
            assert {other for _, other in after ^ before} <= {name}, clicks
            assert after <= before if exclude else after >= before, clicks
        before = after


@pytest.mark.parametrize("name", THINGS)
@pytest.mark.parametrize("offset", [0, 2, 12])
def test_a_reversed_click_leaves_no_trace_in_any_frame(name, offset):
    is_there = name in ("head", "body")
    first, second = point(name, 1, is_there), point(name, 1, not is_there, offset)
    assert np.array_equal(corrected([first, second]), corrected([]))
    assert np.array_equal(corrected([first, second, first]), corrected([first]))


@pytest.mark.parametrize(("name", "exclude"), [("head", True), ("table", False)])
def test_a_correction_keeps_the_outline_of_the_other_parts(name, exclude):
    after, before = corrected([point(name, 0, exclude)]), corrected([])
    for t in range(FRAMES):
        assert ((t, name) in shown(after)) != exclude
        body = np.s_[t, :, box_at("body", t)[0] + 8 : box_at("body", t)[2] - 8]
        assert np.array_equal(after[body], before[body])


def test_a_point_on_the_one_that_selected_the_object_removes_it():
    first, masks = point("screen", 1, False), [encode(thing("screen", t)) for t in range(FRAMES)]
    assert not any(correct(masks, [first, point("screen", 1, True, 2)], apply, retrack, [first]))
