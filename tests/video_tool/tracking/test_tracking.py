"""Tracking and refinement with a small random SAM 2: what is encoded, kept and prompted."""

import tracemalloc
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from losh.core.media.masks import box_of, encode
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.candidates.stored import CandidateTracker
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.pretrained.sam2 import LOOK_BACK, Encoded, Track, load_sam2
from losh.video_tool.refined import RefiningTracker, confident_prompts
from losh.video_tool.tracking import propagation
from losh.video_tool.tracking import track as tracking
from losh.video_tool.tracking.encoder import WINDOWS, Encoder
from losh.video_tool.tracking.image_operations import window_around
from losh.video_tool.tracking.shot_tracker import ShotTracker
from losh.video_tool.tracking.track import Tracking

CPU = torch.device("cpu")
CLIP = ArrayClip(np.random.default_rng(0).integers(0, 255, (6, 48, 64, 3), np.uint8))
BOX = (4, 4, 30, 30)


def square(left):
    mask = np.zeros(CLIP.size, bool)
    mask[10:30, left : left + 20] = True
    return encode(mask)


def test_a_frame_is_encoded_once_for_objects_that_start_in_different_frames(params):
    sam, sides = load_sam2(params.model_copy(update={"sam2_side": 128}), CPU), []
    with sam.model.vision_encoder.register_forward_pre_hook(
        lambda _, x: sides.append(x[0].shape[2])
    ):
        masks = Tracking(sam, CLIP).track([[Prompt(1, BOX)], [Prompt(4, point=(40, 20))]])
    assert sides == [128] * CLIP.count
    assert any(masks[1]) and masks[1] == Tracking(sam, CLIP).track([[Prompt(4, point=(40, 20))]])[0]


def test_a_window_holds_all_objects_and_maps_back_to_the_frame(params):
    window = window_around([(5, 40, 30, 50), (60, 45, 80, 90)], (100, 200), 0.1)
    assert window == (0, 20, 100, 100)
    assert window_around([BOX, None], (100, 200), 0.1) == (0, 0, 200, 100)
    frame = Encoded((100, 200), window, [], torch.empty(0))
    assert box_of(frame.paste(torch.ones(4, 4))) == window
    assert load_sam2(params, CPU).points(frame, (50, 40))[0].flatten().tolist() == [32, 16]


def test_only_a_lost_object_is_prompted_again(params, monkeypatch):
    class Forgetful:
        confidence = 1.0

        def __init__(self, sam, frame, prompt, length):
            self.mask, self.later = prompt.mask, iter([prompt.mask])

        def advance(self, frame):
            self.mask = next(self.later, None)

        def forget(self):
            pass

    monkeypatch.setattr(propagation, "Track", Forgetful)
    prompts = [Prompt(t, mask=square(t)) for t in (0, 1, 4)]
    (masks,) = Tracking(load_sam2(params, CPU), CLIP).track([prompts])
    assert masks == [square(0), square(0), None, None, square(4), square(4)]


def test_tracking_again_gives_the_same_masks_both_ways(params):
    sam, prompts = load_sam2(params, CPU), [Prompt(2, mask=square(5))]
    (masks,) = Tracking(sam, CLIP).track([prompts])
    for numbers in range(2, 6), range(2, -1, -1):
        again = list(Tracking(sam, CLIP).retrack(prompts, numbers))
        assert any(masks) and again == [(t, masks[t]) for t in numbers]


def test_a_track_remembers_as_the_library_does(params):
    sam = load_sam2(params, CPU)
    frames = sam.encode_all(CLIP.array)
    ours, theirs = (Track(sam, frames[0], Prompt(0, BOX), len(frames)) for _ in range(2))
    for t, frame in enumerate(frames[1:], 1):
        ours.advance(frames[0])
        ours.forget()
        ours.advance(frame)
        features = {"vision_feats": frame.levels, "vision_pos_embeds": [frame.positions]}
        theirs.session.cache.cache_vision_features(t, features)
        torch.testing.assert_close(ours.logits, sam.model(theirs.session, t).pred_masks[0, 0])


def test_a_track_forgets_old_frames(params):
    sam = load_sam2(params, CPU)
    frame = sam.encode(CLIP.array[0])
    track = Track(sam, frame, Prompt(0, BOX), 100)
    for _ in range(LOOK_BACK + 3):
        track.advance(frame)
    assert len(track.session.output_dict_per_obj[0]["non_cond_frame_outputs"]) == LOOK_BACK


def test_ten_times_the_frames_go_backwards_in_the_same_memory(monkeypatch):
    monkeypatch.setattr(tracking, "BUFFER", 2 * 3 * 200 * 200)
    peaks = []
    for count in (25, 250):
        clip = ArrayClip(np.arange(count, dtype=np.uint8).repeat(120_000).reshape(-1, 200, 200, 3))
        numbers = range(count - 1, -1, -1)
        tracemalloc.start()
        assert [int(image[0, 0, 0]) for image in tracking.backwards(clip, numbers)] == [*numbers]
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[1] < 1.2 * peaks[0]


def test_going_backwards_and_repair_decode_only_the_frames_that_they_track(params, monkeypatch):
    class Counting:
        count, size, decoded = 200, CLIP.size, 0

        def frames(self, start=0):
            for _ in range(start, self.count):
                self.decoded += 1
                yield SimpleNamespace(image=CLIP.array[0])

    monkeypatch.setattr(tracking, "BUFFER", CLIP.array[0].nbytes)
    video = Counting()
    assert len(list(tracking.backwards(video, range(199, -1, -1)))) == video.decoded == 200
    for numbers in range(150, 153), range(150, 147, -1):
        video = Counting()
        again = Tracking(load_sam2(params, CPU), video).retrack([Prompt(150, BOX)], numbers)
        assert len(list(again)) == video.decoded == 3


def test_a_mask_that_jumps_does_not_prompt_whatever_its_score():
    masks = [square(0), square(0), square(0), square(40), square(0), None]
    prompts = confident_prompts(masks, [0.7, 0.7, 0.7, 0.99, 0.7, 1.0])
    assert [prompt.frame for prompt in prompts] == [1]


def test_refinement_tracks_the_confident_mask_and_leaves_the_unseen_empty(params):
    rough = {"none": [], "one": [Candidate(0.8, [None, None, square(5), None, None, None])]}
    refining = RefiningTracker(CandidateTracker(lambda *_: rough, "long", "best"), params, CPU)
    frames = [objects for _, objects in refining.start(CLIP, [("none",) * 2, ("one",) * 2])]
    (expected,) = ShotTracker(CLIP, params, CPU).track([[Prompt(2, mask=square(5))]])
    assert [one.rles for _, one in frames] == [[mask] if mask else [] for mask in expected]
    assert frames[2][1].score == pytest.approx(0.8) and not any(none.rles for none, _ in frames)


def test_objects_that_are_far_apart_get_windows_of_their_own_but_neighbours_share_one():
    encoder = Encoder(SimpleNamespace(is_reduced=True, side=384), range(0), is_tight=True)
    boxes = [(10, 10, 30, 60), (900, 400, 920, 450), (32, 10, 50, 60)]
    assert sorted(encoder.groups(boxes, (500, 1000))) == [[0, 2], [1]]
    crowd = [(x, y, x + 9, y + 9) for x in (0, 490, 990) for y in (0, 490)]
    assert len(encoder.groups(crowd, (500, 1000))) == WINDOWS
