"""A plural's tracks end where no detection of their kind supports them."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from losh.core.media.masks import area, encode
from losh.video_tool.candidates.candidate import ONE_OF_ALL, Candidate
from losh.video_tool.candidates.regions import Region
from losh.video_tool.pretrained.detectors import Detection
from losh.video_tool.tracking.track_termination import terminate_unsupported
from losh.video_tool.zero_shot.targets import follow_targets

COUNT, KEYS = 41, range(0, 41, 10)
WALKER, RACK, OTHER = (0, 10, 20, 50), (40, 20, 70, 50), (80, 10, 100, 50)
HEAD, BUS = (45, 22, 50, 27), (0, 0, 100, 60)


def mask(box):
    pixels = np.zeros((60, 100), bool)
    pixels[box[1] : box[3], box[0] : box[2]] = True
    return encode(pixels)


def frames_kept(boxes, detections, label="person"):
    track = [box and mask(box) for box in boxes]
    found = {t: [Detection(*one) for one in detections(t)] for t in KEYS}
    kept = terminate_unsupported(track, found, {label}, area(mask(WALKER)))
    return [t for t in range(COUNT) if kept[t]]


def street(t):
    return [(WALKER, 1.0, "person"), (RACK, 0.95, "bicycle")]


@pytest.mark.parametrize("drifts_at", [12, 15])
def test_a_track_ends_where_it_drifts_to_another_kind(drifts_at):
    boxes = [WALKER] * drifts_at + [RACK] * (COUNT - drifts_at)
    assert frames_kept(boxes, street) == [*range(drifts_at)]


def test_a_track_begins_where_it_leaves_another_kind():
    assert frames_kept([RACK] * 28 + [WALKER] * 13, street) == [*range(28, COUNT)]


def test_two_key_frames_without_support_end_nothing():
    assert len(frames_kept([WALKER] * 25 + [RACK] * 16, street)) == COUNT


def test_a_passer_by_saves_a_wrong_track_only_for_a_moment():
    def detections(t):
        return street(t) + [(RACK, 1.0, "person")] * (t == 20)

    assert frames_kept([RACK] * COUNT, detections) == [20]


def test_a_key_frame_without_a_mask_does_not_save_a_wrong_track():
    assert frames_kept([RACK] * 18 + [None] * 5 + [RACK] * 18, street) == []


@pytest.mark.parametrize(
    ("box", "label", "detections", "stays"),
    [
        (RACK, "person", [], False),
        (RACK, "person", [(RACK, 0.6, "person"), (RACK, 0.95, "bicycle")], False),
        (RACK, "person", [(RACK, 0.92, "person"), (RACK, 0.99, "bicycle")], True),
        (RACK, "person", [((40, 20, 50, 50), 1.0, "person")], False),
        (RACK, "person", [(RACK, 0.35, "person")], True),
        (RACK, "chair", [(RACK, 0.5, "chair"), (RACK, 1.0, "person")], True),
        ((0, 10, 10, 50), "person", [(WALKER, 0.5, "person"), (BUS, 1.0, "bus")], True),
        (HEAD, "person", [(RACK, 0.95, "bicycle")], True),
        (HEAD, "person", [(HEAD, 0.95, "bicycle")], False),
    ],
    ids=["nothing", "outvoted", "rider", "passer-by", "weak", "seat", "bus", "hidden", "far bike"],
)
def test_what_supports_a_mask(box, label, detections, stays):
    assert len(frames_kept([box] * COUNT, lambda t: detections, label)) == COUNT * stays


def candidate(label, *boxes, **more):
    """Sighted in the first key frames, one box in each."""
    regions = [
        Region(t, mask(box), 1, 0.1, (0, 0), False, 0, 0, np.ones(1), label, box)
        for t, box in zip(KEYS, boxes, strict=False)
    ]
    return replace(Candidate.of(regions, COUNT), **more)


def follow(group):
    """Track with a SAM 2 that stays where it starts; return each object's number of masks."""
    tracker = SimpleNamespace(
        video=SimpleNamespace(count=COUNT, size=(60, 100)),
        track=lambda objects: [[prompts[0].mask] * COUNT for prompts in objects],
        confidences=lambda masks: {},
    )
    return [sum(map(bool, one.masks)) for one in follow_targets(tracker, [group])[0]]


STREET = {t: [Detection(*one) for one in street(t)] for t in KEYS}


def test_only_the_tracks_of_a_plural_are_ended():
    walker, false = (candidate("person", box, detections=STREET) for box in (WALKER, RACK))
    assert follow([walker, false]) == [COUNT, 0]
    assert follow([false]) == [COUNT]
    assert follow([candidate("person", WALKER), candidate("person", RACK)]) == [COUNT, COUNT]


def test_a_left_over_detection_starts_no_track_on_another_kind():
    found = {t: [*STREET[t], Detection(OTHER, 1.0, "person")] for t in KEYS}
    more = {"detections": found, "cues": {ONE_OF_ALL: 2}}
    group = [candidate("person", WALKER, RACK, **more), candidate("person", OTHER, **more)]
    assert follow(group) == [COUNT, COUNT]


def test_a_member_that_the_detector_mislabels_keeps_its_track():
    found = {t: [Detection(WALKER, 1, "car"), Detection(RACK, 1, "cell phone")] for t in KEYS}
    assert (
        follow([candidate("car", box, detections=found) for box in (WALKER, RACK)]) == [COUNT] * 2
    )
