"""Generated scenes and sentences against a plain oracle, and what a selection must note."""

import random
from math import hypot

import cv2
import numpy as np
import pytest
import tifffile

from losh.core.media.masks import decode, encode
from losh.core.media.patches import Patch
from losh.core.media.videos import unclipped_frames
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.candidates.measures import pixels_of
from losh.video_tool.candidates.selection import select
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.sentences.grammar import parse

SIDE, FRAMES = 600, 3
NUMBERS = ["two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven"]
ORDINALS = ["second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth"]


def square(x, y, half, side=SIDE):
    box = tuple(slice(round(at - half), round(at + half)) for at in (y, x))
    return Patch(box, np.ones([one.stop - one.start for one in box], bool)).encode((side, side))


def scene(rng):
    """Return 4 to 9 squares. No two share a place or a size, and none is near a dividing line."""
    count = rng.randint(4, 9)
    places = [at for at in range(45, 560, 10) if min(abs(at - n) for n in (200, 300, 400)) > 20]
    things = [
        {"x": x, "y": y, "half": half, "dx": 0, "dy": 0, "growth": rng.choice([0, 0, -2, 2])}
        for x, y, half in zip(*(rng.sample(s, count) for s in (places, places, range(9, 21))))  # noqa: B905
    ]
    for one, speed in zip(things, rng.sample(range(6, 24, 2), count), strict=True):
        one[rng.choice(["dx", "dy"])] = rng.choice([-speed, 0, speed])
    return things


def tracks(things):
    def mask(one, t):
        x, y = one["x"] + t * one["dx"], one["y"] + t * one["dy"]
        return square(x, y, one["half"] + t * one["growth"])

    return [Candidate(0.9, [mask(one, t) for t in (-1, 0, 1)]) for one in things]


def size(one):
    return sum((one["half"] + t * one["growth"]) ** 2 for t in (-1, 0, 1))


PLACES = {
    "in the left half": lambda o, _: o["x"] < 300,
    "in the lower half of the image": lambda o, _: o["y"] > 300,
    "on the right": lambda o, _: o["x"] > 300,
    "in the top third": lambda o, _: o["y"] < 200,
    "in the right two thirds": lambda o, _: o["x"] > 200,
    "in the upper-left quadrant": lambda o, _: max(o["x"], o["y"]) < 300,
    "not in the top half": lambda o, _: o["y"] > 300,
    "in the left third or the bottom third": lambda o, _: o["x"] < 200 or o["y"] > 400,
}
CLAUSES = {
    "that move": lambda o, _: o["dx"] or o["dy"],
    "that don't move": lambda o, _: not (o["dx"] or o["dy"]),
    "moving to the left": lambda o, _: o["dx"] < 0,
    "that are not going up": lambda o, _: o["dy"] >= 0,
    "that move right or down": lambda o, _: o["dx"] > 0 or o["dy"] > 0,
    "that grow": lambda o, _: o["growth"] > 0,
    "that are getting smaller": lambda o, _: o["growth"] < 0,
    "that neither grow nor shrink": lambda o, _: not o["growth"],
    "that move and grow": lambda o, _: (o["dx"] or o["dy"]) and o["growth"] > 0,
    "that are larger than the leftmost one": lambda o, every: (
        size(o) > size(min(every, key=lambda other: other["x"]))
    ),
    "that are above the smallest one": lambda o, every: o["y"] < min(every, key=size)["y"],
}
ORDERS = {  # before the noun, after it
    ("leftmost", ""): lambda o: o["x"],
    ("right-most", ""): lambda o: -o["x"],
    ("highest", ""): lambda o: o["y"],
    ("lowest", ""): lambda o: -o["y"],
    ("biggest", ""): lambda o: -size(o),
    ("smallest", ""): size,
    ("", "furthest to the right"): lambda o: -o["x"],
    ("", "closest to the centre"): lambda o: hypot(o["x"] - 300, o["y"] - 300),
    ("", "farthest from the top left corner"): lambda o: -hypot(o["x"], o["y"]),
}
STARTS = {"left": lambda o: o["x"], "bottom": lambda o: -o["y"]}


def question(rng, things):
    """Return a sentence, and the things that it means."""
    place, clause = (rng.choice(["", rng.choice([*some])]) for some in (PLACES, CLAUSES))
    tests = [(PLACES | CLAUSES)[said] for said in (place, clause) if said]
    fit = [one for one in things if all(test(one, things) for test in tests)]
    ((before, after), key), n = rng.choice([*ORDERS.items()]), rng.randint(2, 10)
    number = rng.choice([str(n), NUMBERS[n - 2]])
    ordinal = rng.choice([ORDINALS[n - 2], f"{n}{ {2: 'nd', 3: 'rd'}.get(n, 'th') }"])
    side, start = rng.choice([*STARTS.items()])
    ranked, counted, rest = sorted(fit, key=key), sorted(fit, key=start), f"{place} {clause}"
    return rng.choice(
        [
            (f"the cells {rest}", fit),
            (f"the {before} cell {after} {rest}", ranked[:1]),
            (f"the {number} {before} cells {after} {rest}", ranked[:n]),
            (f"the {ordinal} {before} cell {after} {rest}", ranked[n - 1 : n]),
            (f"the {ordinal} cell from the {side} {rest}", counted[n - 1 : n]),
            (f"the first {number} from the {side} {rest}", counted[:n]),
            (f"the last {number} cells from the {side} {rest}", counted[-n:]),
            (f"all cells {rest} except the {number} {before} ones {after}", ranked[n:]),
            (
                f"the smallest of the {number} {before} cells {after} {rest}",
                sorted(ranked[:n], key=size)[:1],
            ),
        ]
    )


@pytest.mark.parametrize("seed", range(4))
def test_generated_sentences_get_what_a_plain_oracle_gives(seed):
    rng, filled = random.Random(seed), 0
    for _ in range(10):
        things = scene(rng)
        objects = tracks(things)
        for _ in range(8):
            text, meant = question(rng, things)
            read = parse(text)
            assert read.is_measurable, (text, str(read))
            chosen = select(read.phrases, objects).chosen
            assert sorted(chosen) == sorted(map(things.index, meant)), (text, str(read), things)
            filled += bool(meant)
    assert filled > 30


def passing(rng, frames):
    """Return squares, as frame -> (x, y), that arrive, leave, start or stop."""
    paths = []
    for lane, speed in zip(rng.sample(range(7), 7), rng.sample(range(4, 12), 7), strict=True):
        dx, dy = rng.choice([(speed, 0), (-speed, 0), (0, speed), (0, -speed), (0, 0)])
        first, last = rng.choice([(0, frames), (0, frames // 2), (frames // 2, frames)])
        seen = rng.choice([range(frames), range(frames), range(2, frames), range(frames - 2)])
        x, y = 150 + 45 * lane + lane % 2, rng.choice([150, 450])
        steps = {t: min(max(t, first), last) - first for t in seen}
        paths.append({t: (x + dx * n, y + dy * n) for t, n in steps.items()})
    return paths


MOTIONS = {
    "": lambda dx, dy: True,
    "that move": lambda dx, dy: dx or dy,
    "that are not moving": lambda dx, dy: not (dx or dy),
    "moving left": lambda dx, dy: dx < 0,
    "moving horizontally": lambda dx, dy: dx,
    "moving vertically": lambda dx, dy: dy,
    "moving away from the top edge": lambda dx, dy: dy > 0,
    "approaching the right edge": lambda dx, dy: dx > 0,
}


@pytest.mark.parametrize(
    ("moment", "ends"), [("", ()), ("in the first frame", (0, 1)), ("at the end", (10, 11))]
)
def test_objects_that_arrive_leave_and_stop_get_what_a_plain_oracle_gives(moment, ends):
    rng = random.Random(0)
    for _ in range(4):
        paths = passing(rng, 12)
        objects = [
            Candidate(0.9, [square(*one[t], 9) if t in one else None for t in range(12)])
            for one in paths
        ]
        shifts = {
            i: np.subtract(one[max(ends or one)], one[min(ends or one)])
            for i, one in enumerate(paths)
            if {*ends} <= {*one}
        }
        for clause, holds in MOTIONS.items():
            meant = [i for i, shift in shifts.items() if holds(*shift)]
            assert chosen(f"the parts {clause} {moment}", objects)[0] == meant, clause
            if ends and meant:
                xs = {i: paths[i][11 if ends[0] else 0][0] for i in meant}
                [found] = chosen(f"the rightmost part {clause} {moment}", objects)[0]
                assert xs[found] == max(xs.values())
        if ends and np.any([*shifts.values()]):
            fastest = max(shifts, key=lambda i: hypot(*shifts[i]))
            assert chosen(f"the fastest part {moment}", objects)[0] == [fastest]


@pytest.mark.parametrize(
    ("text", "start", "end"),
    [
        ("the cells touching left edge", [0], []),
        ("the cells that touch each other", [], [0, 1]),
        ("the cells that are growing", [2], []),
        ("the brightest cell", [1], [2]),
        ("the longest cell", [1], [2]),
        ("the cells above the lowest one", [0, 1], [0, 1, 2]),
    ],
)
def test_every_condition_is_judged_at_the_moment(text, start, end):
    objects = [
        Candidate(1, [square(10 + 10 * t, 50, 10, 200) for t in range(9)]),
        Candidate(1, [square(112, 50, 12, 200)] * 9),
        Candidate(1, [square(100, 120, 10 + min(t, 4), 200) for t in range(9)]),
        Candidate(1, [None] * 7 + [square(50, 170, 10, 200)] * 2),
    ]

    def pictures():
        for t in range(9):
            yield t, np.float32(90 * decode(objects[2 if t > 6 else 1].masks[t]))

    found = [chosen(f"{text} at the {when}", objects, pictures)[0] for when in ("start", "end")]
    assert found == [start, end]


def test_slow_motion_is_seen_at_a_moment_and_an_empty_frame_has_no_answer():
    slow = Candidate(1, [None, *(square(100 + t / 4, 100, 10) for t in range(60))])
    stopped = Candidate(1, [None, *(square(100 + 4 * min(t, 55), 200, 10) for t in range(60))])
    assert chosen("the parts still moving at the end", [slow, stopped])[0] == [0]
    assert chosen("the parts no longer moving", [slow, stopped])[0] == [1]
    assert chosen("the parts in the first frame", [slow, stopped])[0] == []
    assert chosen("the parts that appear", [slow, stopped])[0] == [0, 1]


def chosen(text, objects, pictures=None):
    selection = select(parse(text).phrases, objects, pictures)
    return sorted(selection.chosen), " ".join(selection.notes)


def test_pixels_are_read_from_the_run_lengths():
    mask = np.random.default_rng(0).random((70, 90)) > 0.4
    mask[:, 30:60], mask[0, 0] = False, True
    assert pixels_of(encode(mask)).tolist() == np.argwhere(mask.T).tolist()


@pytest.mark.parametrize(
    "floor",
    [
        Candidate(0.6, [square(500, 300, 20)] * 8),
        Candidate(0.95, [square(500, 300, 20)] + [None] * 7),
        Candidate(0.95, [square(500, 300, 1)] * 8),
        Candidate(0.95, [square(593, 300, 7)] * 8),
    ],
    ids=["weak", "brief", "speck", "sliver"],
)
def test_a_doubtful_detection_wins_no_extreme_against_sure_ones(floor):
    objects = [*(Candidate(0.95, [square(x, 300, 20)] * 8) for x in (100, 200, 300)), floor]
    found, notes = chosen("the rightmost cell", objects)
    assert found == [2] and "uncertain" in notes
    assert chosen("the leftmost cell", objects) == ([0], "")


@pytest.mark.parametrize(
    ("score", "x", "half", "counts"),
    [(0.94, 15, 15, False), (0.9, 50, 20, False), (0.98, 15, 15, True), (0.92, 50, 7, True)],
    ids=["patch at the edge", "large patch", "object at the edge", "small and faint"],
)
def test_confidences_are_compared_as_odds_allowing_for_size(score, x, half, counts):
    objects = [Candidate(0.98, [square(at, 300, 20)] * 8) for at in (100, 200, 300)]
    objects.append(Candidate(score, [square(x, 300, half)] * 8))
    assert chosen("the leftmost cell", objects)[0] == [3 if counts else 0]


@pytest.mark.parametrize(("y", "lowest"), [(310, 1), (400, 2)], ids=["fragment", "newcomer"])
def test_a_fragment_wins_no_order(y, lowest):
    objects = [
        Candidate(1, [square(100, 100, 20)] * 8),
        Candidate(1, [square(300, 300, 20)] * 4 + [square(300, 290, 10)] * 4),
        Candidate(1, [None] * 4 + [square(300, y, 10)] * 4),
    ]
    assert chosen("the lowest cell", objects)[0] == [lowest]


def test_a_track_that_goes_on_with_another_object_neither_grows_nor_moves():
    real = Candidate(1, [square(100 + 2 * t, 100, 20 + t) for t in range(8)])
    switched = Candidate(1, [*[square(300, 300, 10)] * 3, None, None, *[square(345, 300, 20)] * 3])
    assert chosen("the cell that grows the most", [real, switched])[0] == [0]
    assert chosen("the fastest cell", [real, switched])[0] == [0]


def test_motion_and_growth_must_exceed_the_noise_of_a_track():
    rng = np.random.default_rng(0)

    def jittering(x, speed):
        noise = rng.normal(0, (1.5, 1.5, 0.4), (30, 3))
        steps = enumerate(noise)
        return Candidate(1, [square(x + a, 100 + speed * t + b, 12 + c) for t, (a, b, c) in steps])

    objects = [jittering(100, 0), jittering(200, 0), jittering(300, 1.5), jittering(400, 0)]
    assert chosen("the moving cells", objects)[0] == [2]
    assert chosen("the cells that change size", objects)[0] == []
    assert chosen("the fastest cell", objects[:2]) == ([], "nothing moves")


def test_motion_is_taken_against_the_background():
    noise = np.random.default_rng(0).integers(0, 256, (200, 260, 3), np.uint8)
    ground = cv2.GaussianBlur(noise, (0, 0), 1.5)
    followed = Candidate(1, [square(100, 50, 10, 200)] * 6)
    parked = Candidate(1, [square(100 - 4 * t, 150, 10, 200) for t in range(6)])

    def pictures():
        return ((t, ground[:, 4 * t : 4 * t + 200].copy()) for t in range(6))

    found, notes = chosen("the cars moving right", [followed, parked], pictures)
    assert found == [0] and "--fixed-camera" in notes
    jammed = parse("the parts that do not move").phrases
    on_a_belt = select(jammed, [followed, parked], pictures, fixed_camera=True)
    assert (on_a_belt.chosen, on_a_belt.notes) == ([0], [])


def test_objects_that_all_fall_before_plain_noise_are_not_the_camera():
    objects = [Candidate(1, [square(x, 50 + 5 * t, 10, 200) for t in range(6)]) for x in (50, 150)]
    rng = np.random.default_rng(0)

    def pictures():
        for t in range(6):
            shown = sum(decode(one.masks[t]) for one in objects)[..., None]
            yield t, (rng.integers(0, 20, (200, 200, 3)) + 200 * shown).astype(np.uint8)

    assert chosen("the falling cells", objects, pictures) == ([0, 1], "")
    assert chosen("the cells that do not move", objects, pictures) == ([], "")


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("the cells touching the left edge", [0]),
        ("the cells that touch each other", [1, 2]),
        ("the most isolated cell", [0]),
        ("the cells moving towards the largest cell", [3]),
        ("the cell that appears", [4]),
        ("the second cell from the right at the start", [2]),
        ("the rightmost cell at the end", [4]),
    ],
)
def test_contact_and_time(text, meant):
    resting = [
        Candidate(1, [square(*at)] * 4) for at in ((10, 20, 10), (200, 300, 30), (240, 300, 10))
    ]
    coming = Candidate(1, [square(500 - 40 * t, 300, 10) for t in range(4)])
    late = Candidate(1, [None, None, *[square(420, 400, 10)] * 2])
    assert chosen(text, [*resting, coming, late])[0] == meant


@pytest.mark.parametrize("dtype", ["u2", "f4"])
def test_brightness_is_measured_before_clipping_to_8_bits(tmp_path, dtype):
    masks = [square(15 + 30 * (i % 10), 15 + 30 * (i // 10), 4, 300) for i in range(100)]
    values = sum(decode(mask) * (3000 if i == 57 else 1000) for i, mask in enumerate(masks))
    tifffile.imwrite(
        tmp_path / "a.tif",
        np.array([values.T, values], dtype),
        imagej=True,
        metadata={"axes": "TYX"},
    )
    clip, objects = open_clip(tmp_path / "a.tif", start=1), [Candidate(1, [x]) for x in masks]
    found = chosen("the brightest nucleus", objects, lambda: enumerate(unclipped_frames(clip)))
    assert found == ([57], "")


def test_a_picture_shows_no_motion_and_says_so():
    objects = [Candidate(1, [square(x, 100, x // 10)]) for x in (100, 200)]
    found, notes = chosen("the largest moving cell", objects)
    assert found == [1] and '"moving" is ignored' in notes


def test_a_crowd_is_measured_without_decoding_a_frame(monkeypatch):
    monkeypatch.delattr("pycocotools.mask.decode")
    places = [(30 + 60 * (i % 32), 30 + 60 * (i // 32)) for i in range(1024)]
    objects = [Candidate(1, [square(*at, 25 if at == (90, 90) else 10, 2048)]) for at in places]
    text = "the 4 cells nearest to the largest cell"
    assert chosen(text, objects) == ([1, 32, 34, 65], "")
