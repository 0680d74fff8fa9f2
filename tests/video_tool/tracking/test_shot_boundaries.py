"""Cuts are found, each shot is searched, and no mask passes to another object across one."""

from types import SimpleNamespace

import cv2
import numpy as np
import pytest
import torch

from losh.core.media.masks import encode
from losh.core.params import ZeroShotParams
from losh.video_tool.candidates.key_frames import read_key_frames
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking import propagation, shot_tracker
from losh.video_tool.tracking.shot_boundaries import find_shots

SCENES = [cv2.resize(one, (400, 72)) for one in np.random.default_rng(0).random((2, 9, 50, 3))]
SQUARE = np.pad(np.ones((40, 40), bool), ((16, 16), (44, 44)))


def film(script, speed=3):
    """A letter per frame: a red or blue square before a panning scene; capitals in another one."""
    frames = []
    for t, letter in enumerate(script):
        frame = (255 * SCENES[letter.isupper()][:, speed * t :][:, :128]).astype(np.uint8)
        frame[SQUARE] = (250, 0, 0) if letter in "rR" else (0, 0, 250)
        frames.append(frame)
    return np.stack(frames)


def starts(frames):
    return [shot.start for shot in find_shots(ArrayClip(frames))]


def test_a_cut_is_found_also_where_the_scene_stays():
    assert starts(film("rrrrRRRRRrrr")) == [0, 4, 9]
    assert starts(film("rrrbbb", speed=0)) == [0, 3]


def test_motion_a_flash_exposure_and_repeated_frames_are_no_cuts():
    darker = film("r" * 8)
    darker[4:] = darker[4:] * 0.7
    repeated = film("rRrRrR", speed=0).repeat(4, 0)
    for frames in film("r" * 12, 20), film("rrrRrrr"), darker, repeated, film("r"), film("rR"):
        assert starts(frames) == [0]


def test_each_shot_has_a_key_frame_and_no_motion_crosses_a_cut():
    clip = ArrayClip(film("rrrrrBBBrrr", speed=0))
    frames = read_key_frames(clip, 2, [range(1), range(1, 5), range(5, 8), range(8, 11)])
    assert list(frames) == [0, 3, 6, 10]
    assert np.abs(read_key_frames(clip, 11, find_shots(clip))[4].motion).max() < 0.01


class StaysPut:
    """Like SAM 2 after a cut: it masks whatever is at the old place."""

    confidence = 0.7

    def __init__(self, sam, frame, prompt, length):
        self.mask = encode(SQUARE)

    def advance(self, frame):
        pass


@pytest.mark.parametrize(
    ("script", "prompted", "cuts", "expected"),
    [
        ("rrrbbb", [1], True, "xxx---"),
        ("rrrbbb", [1], None, "xxxxxx"),
        ("rrrbbb", [1, 4], True, "xxxxxx"),
        ("rrrrBBBBBBBBBBBBBrrrr", [0], True, "xxxx-------------xxxx"),
        ("RRRRrrrrrrrrrrrrrBBBB", [6], True, "xxxxxxxxxxxxxxxxx----"),
    ],
)
def test_an_object_crosses_a_cut_only_by_its_looks(monkeypatch, script, prompted, cuts, expected):
    frame = SimpleNamespace(levels=[], window=(0, 0, 128, 72))
    sam = SimpleNamespace(encode=lambda *_: frame, is_reduced=False, batch=1)
    monkeypatch.setattr(shot_tracker.ShotTracker, "sam", sam)
    monkeypatch.setattr(shot_tracker, "load_sam2", lambda *_: sam)
    monkeypatch.setattr(shot_tracker, "outline", lambda sam, image, prompt: (prompt.mask, 0.7))
    for module in shot_tracker, propagation:
        monkeypatch.setattr(module, "Track", StaysPut)
    params = ZeroShotParams(cuts=cuts, sam2_step=1)
    following = shot_tracker.ShotTracker(ArrayClip(film(script)), params, torch.device("cpu"))
    (masks,) = following.track([[Prompt(t, mask=encode(SQUARE)) for t in prompted]])
    assert "".join("x" if mask else "-" for mask in masks) == expected
    assert following.confidences(masks) == {t: 0.7 for t, mask in enumerate(masks) if mask}


def test_key_frames_lie_where_things_change_and_meet_a_short_visit():
    frames = film("r" * 200, speed=0)
    frames[120:124, 10:60, 5:40] = 255
    assert any(120 <= t < 124 for t in read_key_frames(ArrayClip(frames), 5))
    still, panning = (read_key_frames(ArrayClip(film("r" * 130, speed)), 5) for speed in (0, 2))
    assert len(still) == 5 and len(panning) > 7
