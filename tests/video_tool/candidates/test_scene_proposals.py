"""What is proposed to the trained chooser, with scripted networks on painted rectangles."""

from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pytest
import torch

from losh.core.media.masks import box_of, encode, mask_iou
from losh.core.params import ZeroShotParams
from losh.video_tool.candidates import proposals
from losh.video_tool.candidates.key_frames import read_key_frames
from losh.video_tool.candidates.proposals import Proposer
from losh.video_tool.candidates.scene import propose_scene
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.detectors import Detection

PAINTS = {"person": 60, "jacket": 90, "hat": 120, "dog": 150, "horse": 180, "lamp": 210}
"""The horse is a camel to the phrase detector, which sees the hat in close-ups only."""
PICTURE = np.zeros((200, 400, 3), np.uint8)
for name, (left, top, right, bottom) in {
    "person": (20, 60, 60, 160),
    "jacket": (20, 75, 60, 150),
    "hat": (32, 60, 48, 66),
    "dog": (100, 120, 160, 160),
    "horse": (200, 60, 300, 160),
    "lamp": (335, 30, 365, 70),
}.items():
    PICTURE[top:bottom, left:right] = PAINTS[name]


def mask_of(image, name):
    parts = ("person", "jacket", "hat") if name == "person" else (name,)
    return encode(np.isin(image[..., 0], [PAINTS[part] for part in parts]))


class Networks:
    batch, classes = 1, dict(enumerate(("person", "dog", "horse")))

    def __init__(self):
        self.searched = []

    def detect(self, image, *arguments, side=None):
        names = {name: name for name in self.classes.values()}
        if len(arguments) == 2:
            self.searched += arguments[0]
            names = {"camel": "horse", "jacket": "jacket", "torch": "lamp", "lantern": "lamp"} | (
                {"hat": "hat"} if image.shape[1] < 400 else {}
            )
            names = {phrase: name for phrase, name in names.items() if phrase in arguments[0]}
        masks = {label: mask_of(image, name) for label, name in names.items()}
        return [Detection(box_of(mask), 0.9, label) for label, mask in masks.items() if mask]

    def encode_all(self, images):
        return [SimpleNamespace(image=image, size=image.shape[:2]) for image in images]

    def segment(self, frame, where, several):
        """The whole person is always a reading of a part, and the surest one."""
        x, y = np.reshape(where, (-1, 2)).mean(0).astype(int)
        under = [name for name, paint in PAINTS.items() if frame.image[y, x, 0] == paint]
        whole = [(mask_of(frame.image, "person"), 1.3)] if {"jacket", "hat"} & {*under} else []
        return whole + [(mask_of(frame.image, name), 0.9) for name in under]

    def segment_all(self, frame, places, several):
        return [self.segment(frame, where, several) for where in places]


@pytest.fixture
def networks(monkeypatch):
    networks = Networks()
    for name in ("load_class_detector", "load_phrase_detector", "load_sam2"):
        monkeypatch.setattr(proposals, name, lambda *_: networks)
    return networks


def proposed(sentence):
    """Return what is proposed, by the painted object: its label and `found`."""
    frames = read_key_frames(ArrayClip(np.stack([PICTURE] * 3)), 3)
    proposer = Proposer(frames, ZeroShotParams(), torch.device("cpu"))
    (candidates,) = propose_scene(proposer, [sentence], 3)
    names = [
        max(PAINTS, key=lambda n: mask_iou(one.mask, mask_of(PICTURE, n))) for one in candidates
    ]
    assert len(set(names)) == len(names)
    return {name: (c.label, c.cues.get("found")) for name, c in zip(names, candidates, strict=True)}


@pytest.mark.parametrize("sentence", ["the woman and the dogs", "the left one", "the puppy"])
def test_known_classes_need_no_phrase_detector_and_all_classes_are_proposed(networks, sentence):
    assert proposed(sentence) == {name: (name, None) for name in ("person", "dog", "horse")}
    assert not networks.searched


def test_a_detection_of_the_named_class_is_measured_once(networks, monkeypatch):
    monkeypatch.setattr(proposals, "region_of", measure := Mock(wraps=proposals.region_of))
    assert 3 * len(proposed("the dog")) == measure.call_count


def test_a_phrase_names_an_object_that_the_class_detector_mistook(networks):
    found = proposed("the camel")
    assert found == {"horse": ("horse", 1), "person": ("person", 0), "dog": ("dog", 0)}


@pytest.mark.parametrize("part", ["jacket", "hat"])
def test_clothes_are_proposed_beside_their_wearer(networks, part):
    found = proposed(f"the woman's {part}")
    assert found[part] == (part, 1) and found["person"] == ("person", 0)


def test_what_no_detector_finds_is_proposed_without_a_label(networks):
    assert proposed("the lamp")["lamp"] == ("", 0)


def test_an_object_that_the_class_detector_sees_once_is_one_candidate(networks):
    frames = read_key_frames(ArrayClip(np.stack([PICTURE] * 3)), 3)
    proposer = Proposer(frames, ZeroShotParams(), torch.device("cpu"))
    proposer.detected = {1: [], 2: []}
    (candidates,) = propose_scene(proposer, ["the camel"], 3)
    assert [len(one.regions) for one in candidates if one.cues["found"]] == [3]


def test_an_object_that_two_phrases_find_is_one_candidate(networks):
    assert proposed("the torch and the lantern")["lamp"][1] == 1


def also_detecting(networks, monkeypatch, paint, score, label, at=None):
    more = Detection(box_of(mask_of(PICTURE, paint)), score, label)
    monkeypatch.setattr(networks, "classes", networks.classes | {3: label})
    monkeypatch.setattr(
        networks,
        "detect",
        lambda *given, side=None: Networks().detect(*given) + [more] * (side == at),
    )


def test_an_object_of_two_labels_takes_the_named_one(networks, monkeypatch):
    also_detecting(networks, monkeypatch, "horse", 0.7, "cow")
    assert [proposed(f"the {name}")["horse"][0] for name in ("cow", "horse")] == ["cow", "horse"]


def test_a_missed_class_is_sought_in_enlarged_frames(networks, monkeypatch):
    also_detecting(networks, monkeypatch, "lamp", 0.9, "vase", at=proposals.CLOSER)
    assert proposed("the vase")["lamp"] == ("vase", None) and "lamp" not in proposed("the dog")


@pytest.mark.parametrize(("score", "stays"), [(0.5, False), (0.85, True)])
def test_a_doubtful_part_is_no_candidate_beside_its_whole(networks, monkeypatch, score, stays):
    also_detecting(networks, monkeypatch, "hat", score, "person")
    assert ("hat" in proposed("the man")) == stays


def test_a_candidate_keeps_the_phrase_detectors_own_score(networks):
    frames = read_key_frames(ArrayClip(np.stack([PICTURE] * 3)), 3)
    proposer = Proposer(frames, ZeroShotParams(), torch.device("cpu"))
    (candidates,) = propose_scene(proposer, ["the camel"], 3)
    scores = {one.label: one.cues["phrase_score"] for one in candidates}
    assert scores == pytest.approx({"horse": 0.9, "person": 0, "dog": 0})


@pytest.mark.parametrize(("sentence", "count"), [("the dog", 1), ("all the dogs", 3)])
def test_a_plural_keeps_more_tracklets_than_there_are_objects_at_once(networks, sentence, count):
    pictures = np.zeros((3, 200, 400, 3), np.uint8)
    for t, picture in enumerate(pictures):
        picture[120:140, 170 * t + 10 : 170 * t + 30] = PAINTS["dog"]
    frames = read_key_frames(ArrayClip(pictures), 3)
    proposer = Proposer(frames, ZeroShotParams(max_objects=1), torch.device("cpu"))
    proposer.link = lambda regions, searched: [[one] for one in regions]
    assert len(propose_scene(proposer, [sentence], 3)[0]) == count


@pytest.mark.parametrize(("sentence", "count"), [("the person", 3), ("all the people", 2)])
def test_only_a_plural_drops_the_object_that_was_linked_to_a_person(networks, sentence, count):
    frames = read_key_frames(ArrayClip(np.stack([PICTURE] * 3)), 3)
    proposer = Proposer(frames, ZeroShotParams(), torch.device("cpu"))
    proposer.link = lambda regions, searched: [
        [one for one in regions if one.label == ("dog" if one.frame == 2 else "person")]
    ][: len(regions)]
    ((linked,),) = propose_scene(proposer, [sentence], 3)
    assert [one.label for one in linked.regions] == ["person"] * count
    assert bool(linked.detections) == (sentence == "all the people")


def test_the_class_detector_does_not_judge_a_plural_that_it_has_missed(networks):
    frames = read_key_frames(ArrayClip(np.stack([PICTURE] * 3)), 3)
    proposer = Proposer(frames, ZeroShotParams(), torch.device("cpu"))
    (candidates,) = propose_scene(proposer, ["the dogs and the camels"], 3)
    assert [one.label for one in candidates if one.detections] == ["dog"]
