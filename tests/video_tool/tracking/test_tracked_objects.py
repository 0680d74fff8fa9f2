"""Objects keep their own pixels and identity, with a scripted SAM 2 that reads painted blocks."""

from types import SimpleNamespace

import numpy as np
import pytest
import torch

from losh.core.media.masks import decode, encode
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.prompts import DetectionPrompt, Outline
from losh.video_tool.tracking import propagation, tracked_objects
from losh.video_tool.tracking.instances import instances
from losh.video_tool.tracking.track import Tracking

PAINTS = {"r": (250, 0, 0), "b": (0, 0, 250), "g": (0, 250, 0), "-": (0, 0, 0)}


def film(*frames):
    """A letter per block of 10 x 10 px."""
    rows = np.array([[PAINTS[letter] for letter in frame] for frame in frames], np.uint8)
    return ArrayClip(rows.repeat(10, 1)[:, None].repeat(10, 1))


def blocks(row):
    return encode(np.array([letter == "x" for letter in row]).repeat(10)[None].repeat(10, 0))


def spelled(mask, count):
    return "".join("x" if on else "-" for on in decode(mask)[5, 5::10]) if mask else "-" * count


class Greedy:
    """Sure of its own paint, and inclined to take any other."""

    confidence = 0.9

    def __init__(self, sam, frame, prompt, length):
        self.paint = frame.image[decode(prompt.mask)][0]
        self.logits = torch.tensor(decode(prompt.mask)) * 10.0 - 5

    def advance(self, frame):
        is_own = (frame.image == self.paint).all(2)
        self.logits = torch.tensor(np.where(is_own, 5.0, np.where(frame.image.any(2), 1.0, -5.0)))

    @property
    def mask(self):
        return encode(self.logits.numpy() > 0)

    def suppress(self, cells):
        cells = torch.nn.functional.interpolate(cells[None, None].float(), self.logits.shape)
        self.logits = self.logits.masked_fill(cells[0, 0] > 0, -5)

    def forget(self):
        pass


@pytest.fixture
def tracked(monkeypatch):
    for module in propagation, tracked_objects:
        monkeypatch.setattr(module, "Track", Greedy)

    def run(frames, *objects, step=1):
        def encode_frame(image, window=None):
            return SimpleNamespace(image=image, window=(0, 0, image.shape[1], 10), levels=[])

        sam = SimpleNamespace(encode=encode_frame, is_reduced=False, batch=1)
        tracks = Tracking(sam, film(*frames), step, distractor_aware=True).track(objects)
        return [[spelled(mask, len(frames[0])) for mask in masks] for masks in tracks]

    return run


def test_a_mask_does_not_spread_to_a_neighbour_that_is_not_asked_for(tracked):
    frames, own = ["rrb--", "-rrb-"], blocks("xx---")
    assert tracked(frames, [DetectionPrompt(0, mask=own)]) == [["xx---", "-xxx-"]]
    beside = DetectionPrompt(0, mask=own, neighbours=(blocks("--x--"),))
    assert tracked(frames, [beside]) == [["xx---", "-xx--"]]


def test_two_objects_share_no_pixel_but_a_part_stays_within_its_whole(tracked):
    frames = ["rrbb", "rrbb"]
    left, right, both = ([Outline(0, mask=blocks(row))] for row in ("xx--", "--xx", "xxxx"))
    assert [masks[1] for masks in tracked(frames, left, right)] == ["xx--", "--xx"]
    assert tracked(frames, both, right)[0][1] == "xxxx"


@pytest.mark.parametrize(
    ("script", "expected"),
    [("rrbbg", "xxxxx"), ("rr-bbr", "xx---x"), ("rb-b", "xx-x")],
    ids=["in view", "a distractor", "as it last looked"],
)
def test_colours_count_only_after_an_absence(tracked, script, expected):
    assert "".join(tracked(script, [Outline(0, mask=blocks("x"))])[0]) == expected


def test_an_object_that_was_two_candidates_is_tracked_once(tracked, monkeypatch):
    started = []
    monkeypatch.setattr(propagation, "Track", lambda *given: started.append(1) or Greedy(*given))
    early, late = ([DetectionPrompt(t, mask=blocks("x"), detected=(0, 0, 10, 10))] for t in (0, 2))
    assert tracked("rrrr", early, late) == [["x"] * 4] * 2 and len(started) == 1


def test_an_object_at_rest_is_not_looked_for_while_another_moves(tracked, monkeypatch):
    advance, paints = Greedy.advance, set()
    monkeypatch.setattr(
        Greedy, "advance", lambda *a: paints.add(a[0].paint.argmax()) or advance(*a)
    )
    resting, moving = ([Outline(0, mask=blocks(row))] for row in ("x-----", "---x--"))
    found = tracked(["r--b--", "r---b-", "r----b"], resting, moving, step=2)
    assert found[0] == ["x-----"] * 3 and found[1][2].endswith("--x") and paints == {2}


def test_a_lost_object_is_not_found_in_a_distractor_that_stood_beside_it(tracked):
    frames, own = ["r------", "------r", "r------"], blocks("x------")
    assert tracked(frames, [DetectionPrompt(0, mask=own)])[0][1] == "------x"
    known = DetectionPrompt(
        0, mask=own, distractors=((0, blocks("------x")), (2, blocks("------x")))
    )
    assert tracked(frames, [known]) == [["x------", "-------", "x------"]]


def test_a_mask_does_not_gain_a_distractor_far_from_it(tracked):
    frames = ["r-----r"] * 2
    assert tracked(frames, [Outline(0, mask=blocks("x------"))]) == [["x------"] * 2]


@pytest.mark.parametrize(
    ("script", "frames", "expected"),
    [("r-bb", (0, 2), "x---"), ("bb-r", (3, 1), "---x"), ("r-rr", (0, 2), "x-xx")],
    ids=["onward", "backward", "no distractor"],
)
def test_a_wrongly_linked_detection_starts_no_distractor(tracked, script, frames, expected):
    detected = [DetectionPrompt(t, mask=blocks("x")) for t in frames]
    assert "".join(tracked(script, detected)[0]) == expected


@pytest.mark.parametrize(
    ("tracks", "detected", "expected"),
    [
        (["aa---", "---bb"], [[0], [3]], ["aa---", "---bb"]),
        (["aa-bb", "---bb"], [[0], [3]], ["aa---", "---bb"]),
        (["aa---", "aa-bb"], [[0], [3]], ["aa---", "---bb"]),
        (["aaaa-", "-aaaa"], [[0], [4]], ["aaaaa", "-----"]),
        (["aaaa", "baaa"], [[0], [0]], ["aaaa", "baaa"]),
        (["-aaa", "-aaa"], [[0, 1], [0, 2]], ["-aaa", "-aaa"]),
    ],
)
def test_each_object_of_a_plural_is_in_one_track(tracks, detected, expected):
    masks = {"a": blocks("x-"), "b": blocks("-x"), "-": None}
    given, wanted = ([[masks[name] for name in row] for row in rows] for rows in (tracks, expected))
    assert instances(given, detected) == wanted
