"""How losh_sam2 chooses, with scripted networks on coloured squares."""

from dataclasses import replace
from types import SimpleNamespace

import cv2
import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error

from losh.core.media.masks import box_of, decode, encode
from losh.core.params import ZeroShotParams
from losh.core.runtime.files import write_json
from losh.video_tool.candidates import outlines, proposals, rules
from losh.video_tool.candidates.candidate import ONE_OF_ALL, Candidate, Ranking
from losh.video_tool.candidates.regions import embed
from losh.video_tool.candidates.rules import choose
from losh.video_tool.candidates.stored import CandidateTracker, read_candidates, write_candidates
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.detectors import Detection
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking import shot_tracker
from losh.video_tool.zero_shot import losh_sam2
from losh.video_tool.zero_shot.find import stored_candidates

COLOURS = ("red", "green", "blue")
LENGTH = 9


def scene(**squares):
    """Squares as colour=(left in each frame, side), while the camera pans right at 3 px a frame."""
    noise = np.random.default_rng(0).integers(0, 120, (48, 100), np.uint8)
    wall = cv2.resize(noise, None, fx=4, fy=4)[..., None].repeat(3, 2)
    frames = np.stack([wall[:, 3 * t : 3 * t + 320] for t in range(LENGTH)])
    for colour, (lefts, side) in squares.items():
        for frame, left in zip(frames, lefts, strict=True):
            if left is not None:
                frame[70 : 70 + side, left : left + side] = wall[:side, :side]
                frame[70 : 70 + side, left : left + side, COLOURS.index(colour)] = 255
    return ArrayClip(frames)


def squares_in(image):
    return [mask for c in range(3) if (mask := encode(image[..., c] == 255))]


def colour_of(image, mask):
    return COLOURS[image[decode(mask)].mean(0).argmax()]


class Networks:
    """Each square is a car and a tile; texts match by their colour."""

    def __init__(self):
        self.classes, self.blind, self.encoded = {0: "car"}, False, 0

    def detect(self, image, *arguments, side=None):
        label = "car" if len(arguments) == 1 else "tile"
        return [Detection(box_of(mask), 0.9, label) for mask in squares_in(image) if not self.blind]

    def encode(self, image):
        self.encoded += 1
        return SimpleNamespace(image=image, size=image.shape[:2])

    def segment(self, frame, where, several):
        x, y = np.reshape(where, (-1, 2)).mean(0).astype(int)
        return [(mask, 0.9) for mask in squares_in(frame.image) if decode(mask)[y, x]]

    batch = 2

    def encode_all(self, images):
        return [*map(self.encode, images)]

    def segment_all(self, frame, places, several):
        return [self.segment(frame, where, several) for where in places]

    def region(self, image, mask):
        return torch.eye(3)[COLOURS.index(colour_of(image, mask))]

    def logit(self, region, text):
        return -20.0 * any(name in text and not region[i] for i, name in enumerate(COLOURS))


class SameColour:
    def __init__(self, sam, frame, prompt, length):
        self.colour = COLOURS.index(colour_of(frame.image, prompt.mask))

    def advance(self, frame):
        self.mask = encode(frame.image[..., self.colour] == 255)


@pytest.fixture
def networks(monkeypatch):
    networks = Networks()
    for name in ("load_class_detector", "load_phrase_detector", "load_sam2"):
        monkeypatch.setattr(proposals, name, lambda *_: networks)
    monkeypatch.setattr(outlines, "Track", SameColour)
    monkeypatch.setattr(shot_tracker, "load_sam2", lambda *_: networks)
    monkeypatch.setattr(shot_tracker, "outline", lambda sam, image, prompt: (prompt.mask, 0.9))
    monkeypatch.setattr(rules, "load_matcher", lambda *_: networks)
    monkeypatch.setattr(shot_tracker.ShotTracker, "sam", networks)
    monkeypatch.setattr(losh_sam2, "missing_weights", lambda *_: [])
    monkeypatch.setattr(
        shot_tracker.Tracking,
        "track",
        lambda self, objects: [[p[0].mask] * self.video.count for p in objects],
    )
    monkeypatch.setattr(shot_tracker.Tracking, "retrack", lambda *_: iter(()))
    return networks


@pytest.fixture
def model(networks):
    return losh_sam2.LoshSam2(ZeroShotParams(), torch.device("cpu"))


def meant(model, clip, *sentences):
    best = [one.best for one in model.propose(clip, [(text, text) for text in sentences])]
    return [one and colour_of(clip.array[one.frame], one.mask) for one in best]


ROW = scene(red=([30] * LENGTH, 40), green=([140] * LENGTH, 40), blue=([240] * LENGTH, 56))


def test_appearance_and_position_choose_and_frames_are_encoded_once(model, networks):
    sentences = "a car", "the green car", "the left car", "the car in the middle", "a red tile"
    assert meant(model, ROW, *sentences) == ["blue", "green", "red", "green", "red"]
    assert networks.encoded == model.params.key_frames


def test_the_named_colour_beats_an_object_that_fits_every_text(model, networks):
    networks.logit = lambda region, text: 0.0 if region[2] or ("red" in text and region[0]) else -9
    assert meant(model, ROW, "a car", "a red car") == ["blue", "red"]


def test_minor_boxes_and_a_lone_object_are_spared_the_matcher(model, networks):
    networks.region = networks.logit = None
    lean = replace(model, params=ZeroShotParams(least_prominence=0.6, absent_below=-1000))
    assert meant(lean, ROW, "the red car") == ["blue"]


def test_motion_is_relative_to_the_camera(model):
    """Red stays in place in the picture, so it moves right; green drifts with the wall."""
    t = np.arange(LENGTH)
    clip = scene(red=([20] * LENGTH, 40), green=(130 - 3 * t, 40), blue=(260 - 6 * t, 40))
    sentences = "the car going right", "the parked car", "the car going left"
    assert meant(model, clip, *sentences) == ["red", "green", "blue"]


def test_an_object_that_enters_late_and_one_that_returns(model):
    clip = scene(red=([30] * 2 + [None] * 5 + [40] * 2, 40), green=([None] * 8 + [200], 40))
    red, green = model.propose(clip, [("the red car",) * 2, ("the green car",) * 2])
    assert {prompt.frame for prompt in red.best.prompts} == {0, 7, 8}  # it returns in frame 7
    assert green.best.frame == 8


def test_a_track_that_a_key_frame_contradicts_is_mended(model, monkeypatch):
    """The scripted first track stays where it began."""
    clip = scene(red=(20 + 30 * np.arange(LENGTH), 40))
    truth = [squares_in(image) for image in clip.array]
    monkeypatch.setattr(
        shot_tracker.Tracking, "retrack", lambda *given: ((t, *truth[t]) for t in given[-1])
    )
    assert [one.rles for _, (one,) in model.start(clip, [("the car",) * 2])] == truth


def test_what_no_detector_knows_is_proposed_without_a_class(model, networks):
    networks.blind = True
    assert meant(model, ROW, "the green gadget") == ["green"]


@pytest.mark.parametrize("clip", [scene(), scene(red=([30] * LENGTH, 40))], ids=["bare", "other"])
def test_nothing_fits(model, clip, capsys):
    frames = list(model.start(clip, [("the blue car",) * 2]))
    assert len(frames) == LENGTH and not any(one.mask(clip.size).any() for _, (one,) in frames)
    assert capsys.readouterr().err.count('nothing fits "the blue car"') == 1


def test_the_article_does_not_decide_whether_something_fits(model, networks):
    by_colour = networks.logit
    networks.logit = lambda region, text: by_colour(region, text) - 15 * (text[:2] != "a ")
    clip = scene(red=([30] * LENGTH, 40))
    assert meant(model, clip, "a car", "The car", "car", "that car") == ["red"] * 4
    assert meant(model, clip, "a blue car", "the blue car") == [None] * 2


def test_a_user_picks_another(model):
    (ranking,) = model.propose(ROW, [("the left car",) * 2])
    assert sum(option.score for option in ranking.options) == pytest.approx(1)
    frame, (found,) = next(model.follow(ROW, [ranking.pick(2)]))
    assert colour_of(frame.image, found.rles[0]) == "green"
    for number in (0, 4):
        with one_line_error("Pick from 1 to"):
            ranking.pick(number)


@pytest.mark.parametrize(
    ("prompt", "cause"),
    [
        (Prompt(LENGTH, (0, 0, 9, 9)), "no frame 9"),
        (Prompt(0, (0, 0, 321, 9)), "outside"),
        (Prompt(0, (9, 0, 9, 9)), "empty"),
        (Prompt(0, point=(float("nan"), 1)), "outside"),
        (Prompt(0), "exactly one"),
    ],
)
def test_a_prompt_outside_the_video(model, prompt, cause):
    with one_line_error(cause):
        next(model.follow(ROW, [prompt]))


def test_every_rule_chooses_a_tracked_object_from_what_is_stored(model, tmp_path):
    long = "the car that is painted green"
    write_candidates(tmp_path / "video", model.find(ROW, [(long, "the left car")]))
    stored = read_candidates(tmp_path / "video")[long]
    for rule, colour in {"long_short": "green", "short": "red", "no_text": "blue"}.items():
        (chosen,) = choose(stored, long, rule)
        assert all(chosen.masks) and colour_of(ROW.array[0], chosen.masks[0]) == colour


class ByColour:
    """A chooser of every candidate whose colour the sentence names."""

    def __init__(self, matcher):
        self.matcher = matcher

    def choose(self, sentence, candidates, frames):
        looks = embed([one.regions[0] for one in candidates], frames, self.matcher)
        chosen = [i for i, one in enumerate(looks) if COLOURS[one.argmax()] in sentence[0]]
        return Ranking.of(sentence[0], candidates, [0.1 * one.argmax() for one in looks], chosen)


COUNTED = {"red or blue": ["blue", "red"], "green": ["green"], "pink": []}


def colours_found(tracker):
    *_, (frame, objects) = tracker.start(ROW, [(text, "a car") for text in COUNTED])
    return [[colour_of(frame.image, rle) for rle in one.rles] for one in objects]


def test_another_chooser_takes_several_or_none_and_each_region_is_embedded_once(model, networks):
    region, shown = networks.region, []
    networks.region = lambda *given: shown.append(given) or region(*given)
    assert colours_found(replace(model, chooser=ByColour(networks))) == [*COUNTED.values()]
    assert len(shown) == 3


def test_its_choice_is_stored(model, networks, tmp_path):
    found = replace(model, chooser=ByColour(networks)).find(ROW, [(x, "a car") for x in COUNTED])
    write_candidates(tmp_path / "video", found)
    stored = CandidateTracker(lambda *_: read_candidates(tmp_path / "video"), "long", "long_short")
    assert colours_found(stored) == [*COUNTED.values()]


def test_candidates_have_the_detectors_label_and_their_regions(model):
    (cars, tiles), frames = model.proposals(ROW, [("a car",) * 2, ("a tile",) * 2])
    assert [one.label for one in cars + tiles] == ["car"] * 3 + ["tile"] * 3
    assert {(one.frame, one.box) for one in cars[0].regions} == {
        (t, (240, 70, 296, 126)) for t in frames
    }


def test_a_union_needs_all_candidates_tracked(model):
    pairs = [("a car", "a car")]
    with one_line_error("track_all"):
        next(CandidateTracker(model.find, "long", "union", all_tracked=False).start(ROW, pairs))
    found = replace(model, params=ZeroShotParams(track_all=True)).find(ROW, pairs)["a car"]
    assert [all(one.masks) for one in found] == [True] * 3


def test_other_models_refuse_its_rules(tmp_path):
    write_json(tmp_path / "index.json", {"model": "sam3", "prompt": "short"})
    with one_line_error("rule of losh_sam2"):
        stored_candidates(tmp_path, "no_text")


class AllOfThem:
    """Links the green square's detections to the red one, and chooses what is left."""

    def __init__(self, cues):
        self.cues = cues

    def choose(self, sentence, candidates, frames):
        by_colour = {colour_of(frames[one.frame].image, one.mask): one for one in candidates}
        red, green, blue = (by_colour[name].regions for name in COLOURS)
        linked = [Candidate.of(one, LENGTH) for one in ([red[0], *green[1:]], blue)]
        return Ranking.of(sentence[0], [replace(o, cues=self.cues) for o in linked], [1, 1], [0, 1])


@pytest.mark.parametrize(
    ("cues", "colours"),
    [({ONE_OF_ALL: 2}, "red blue green"), ({}, "red blue"), ({ONE_OF_ALL: 3}, "red blue")],
)
def test_all_of_a_class_include_one_that_was_linked_to_another(model, cues, colours):
    model, asked = replace(model, chooser=AllOfThem(cues)), [("the cars",) * 2]
    (_, (found,)), *_ = model.start(ROW, asked)
    assert [colour_of(ROW.array[0], part.rles[0]) for part in found.parts] == colours.split()
    stored = choose(model.find(ROW, asked)["the cars"], "the cars", "long_short")
    assert [one.masks[0] for one in stored] == found.rles
