"""Which frames optical flow spares SAM 2, with a scripted tracker of a textured red square."""

from types import SimpleNamespace

import cv2
import numpy as np
import pytest

from losh.core.media.masks import decode, encode
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking import propagation
from losh.video_tool.tracking.track import Tracking

TEXTURE = cv2.resize(np.random.default_rng(0).integers(0, 200, (20, 30, 3), np.uint8), (180, 120))


class RedTrack:
    confidence = 0.8

    def __init__(self, sam, frame, prompt, length):
        self.advance(frame)

    def advance(self, frame):
        left, top, right, bottom = frame.window
        red = np.zeros(frame.image.shape[:2], bool)
        red[top:bottom, left:right] = frame.image[top:bottom, left:right, 0] == 255
        self.mask = encode(red)

    def forget(self):
        pass


@pytest.fixture
def frames_encoded(monkeypatch):
    """Track a square at these places, check every mask, and return the frames that SAM 2 saw."""
    monkeypatch.setattr(propagation, "Track", RedTrack)

    def run(lefts, start=0, step=4, scores=None):
        frames, seen = np.stack([TEXTURE] * len(lefts)), []
        for t, left in enumerate(lefts):
            frames[t, 0, 0, 0] = t
            if left is not None:
                frames[t, 40:80, left : left + 40] = TEXTURE[:40, :40]
                frames[t, 40:80, left : left + 40, 0] = 255

        def encode_frame(image, window=(0, 0, 180, 120)):
            seen.append(int(image[0, 0, 0]))
            return SimpleNamespace(image=image, window=window, levels=[])

        sam, truths = (
            SimpleNamespace(encode=encode_frame, is_reduced=True, batch=1),
            frames[..., 0] == 255,
        )
        prompt = Prompt(start, mask=encode(truths[start]))
        tracking = Tracking(sam, ArrayClip(frames), step, scores={} if scores is None else scores)
        (masks,) = tracking.track([[prompt]])
        for mask, truth in zip(masks, truths, strict=True):
            assert (decode(mask) ^ truth if mask else truth).sum() <= 0.06 * truth.sum()
        return sorted(set(seen))

    return run


def test_steady_motion_is_warped_both_ways_from_the_prompt(frames_encoded):
    assert frames_encoded(range(20, 44, 2), start=6) == [0, 2, 6, 10, 11]


def test_a_warped_mask_scores_less_than_its_two_sides(frames_encoded):
    scores = {}
    frames_encoded([20, 22, 24], scores=scores)
    first, warped, last = (scores[key] for key in sorted(scores))
    assert first == last == 0.8 and 0.75 < warped <= 0.8


def test_a_step_of_one_tracks_every_frame(frames_encoded):
    assert frames_encoded([20] * 4, step=1) == [0, 1, 2, 3]


def test_frames_in_which_nothing_changes_cost_nothing(frames_encoded):
    assert frames_encoded([20] * 30 + [22]) == [0, 30]


@pytest.mark.parametrize("step", [1, 4])
@pytest.mark.parametrize(
    "lefts", [[0, 35, 70, 105, 140], [0, 4, 14, 30, 55, 90], [20, 20, 120, 120]]
)
def test_no_mask_ends_at_the_edge_of_a_window(frames_encoded, lefts, step):
    assert frames_encoded(lefts, step=step)  # which compares every mask with the truth


def test_an_absence_begins_and_ends_in_the_right_frame(frames_encoded):
    assert {3, 5} <= {*frames_encoded([20, 22, 24, None, None, 24, 26, 28])}


def test_a_long_absence_is_not_searched_while_nothing_changes(frames_encoded):
    lefts = [20] + [None] * 14 + [60] * 3
    for encoded in frames_encoded(lefts), frames_encoded(lefts[::-1], start=17):
        assert len(encoded) <= 5 and not {*range(4, 14)} & {*encoded}
