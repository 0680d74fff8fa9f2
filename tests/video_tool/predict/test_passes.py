"""The work around the networks: how often a video is read, and that shortcuts change no pixel."""

import threading
from collections import Counter
from pathlib import Path

import numpy as np
import pytest
import torch
from fixtures.losh_sam2_models import save_losh_sam2_models
from fixtures.ready_models import save_ready_models
from transformers import SiglipModel
from video_tool.predict.made_clips import source

from losh.core.media import videos
from losh.core.media.drawing import outline, overlay
from losh.networks.pretrained.weights import find_weights
from losh.video_tool.commands.predict import run_predict
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.predict.outputs import OutputPaths
from losh.video_tool.predict.predict import Request, Session
from losh.video_tool.predict.seeking import FrameIndex
from losh.video_tool.predict.settings import Settings
from losh.video_tool.pretrained.sam2 import Sam2
from losh.video_tool.tracking import shot_boundaries

RANDOM = np.random.default_rng(0)


@pytest.fixture(scope="module")
def weights(tmp_path_factory):
    folder = tmp_path_factory.mktemp("weights")
    return save_ready_models(folder) | save_losh_sam2_models(folder)


@pytest.mark.parametrize("is_short", [False, True])
def test_a_prediction_measures_changes_once_while_it_counts_the_frames(
    weights, tmp_path, monkeypatch, is_short
):
    clip, calls = source(str(tmp_path / "in.mp4"), count=6), Counter()
    expected, frames, change = (
        shot_boundaries.measure_changes(open_clip(clip)),
        FrameIndex.frames,
        shot_boundaries._change,
    )
    found = []

    def read(index, start, end):
        for number, frame in enumerate(frames(index, start, end), start):
            calls[number] += 1
            yield frame

    def follow(tracking, objects):
        return [[None] * tracking.video.count for _ in objects]

    if not is_short:
        monkeypatch.setattr("losh.video_tool.predict.clips.KEPT_BYTES", 20_000, raising=False)
    monkeypatch.setattr(FrameIndex, "frames", read)
    monkeypatch.setattr(
        shot_boundaries, "_change", lambda *pair: found.append(change(*pair)) or found[-1]
    )
    monkeypatch.setattr("losh.video_tool.tracking.track.Tracking.track", follow)
    monkeypatch.setattr(
        "losh.video_tool.tracking.shot_tracker.repair_track", lambda masks, *_: masks
    )
    settings = Settings(zero_shot=weights | {"chooser": "rules", "absent_below": -1000})
    files = OutputPaths(masks=tmp_path / "masks")
    Session(Path("losh_sam2"), settings, print).predict(
        Request(clip, ["a person"], files, ["a person"])
    )
    assert found == expected
    # For the key frames and for the outputs; tracking would read it again.
    assert min(calls.values(), default=0) == (0 if is_short else 2)


def test_the_command_announces_each_step_once_and_the_library_none(weights, tmp_path, capsys):
    clip = source(str(tmp_path / "in.mp4"), count=2)
    settings = Settings(zero_shot=weights | {"chooser": "rules", "absent_below": -1000})
    request = Request(clip, ["a person"], OutputPaths(masks=tmp_path / "masks"), ["a person"])
    run_predict(request, None, Path("losh_sam2"), settings)
    lines = capsys.readouterr().out.splitlines()
    steps = [line for line in lines if line.endswith(" ...")]
    assert lines[0] == steps[0] and len({*steps}) == len(steps)
    assert {"reading", "finding", "choosing", "outlining"} <= {step.split()[0] for step in steps}
    find_weights(weights["matcher"]).network(SiglipModel)
    assert not capsys.readouterr().out


def test_kept_frames_are_those_of_the_file(tmp_path):
    path = source(str(tmp_path / "in.mp4"), count=9)
    kept, read = open_clip(path, start=2, end=8, watch=lambda _: None), open_clip(path, None, 2, 8)
    for start in 0, 4, 6, 0:
        for one, other in zip(kept.frames(start), read.frames(start), strict=True):
            assert one.pts == other.pts and np.array_equal(one.image, other.image)


def test_frames_are_read_ahead_in_order_and_an_error_waits_for_its_turn():
    has_read = threading.Event()

    def frames():
        yield from "abcd"
        has_read.set()
        raise OSError

    ahead = videos.read_ahead(frames(), 3)
    assert [next(ahead), next(ahead)] == ["a", "b"] and has_read.wait(30)
    assert [next(ahead), next(ahead)] == ["c", "d"]
    with pytest.raises(OSError):
        next(ahead)


def test_reading_ahead_is_bounded_and_ends_with_its_reader():
    numbers, before = iter(range(100)), {*threading.enumerate()}
    ahead = videos.read_ahead(numbers, 3)
    assert [next(ahead), next(ahead)] == [0, 1]
    (thread,) = {*threading.enumerate()} - before
    ahead.close()
    thread.join(30)
    assert not thread.is_alive() and next(numbers) <= 5


@pytest.mark.parametrize("share", [0, 0.001, 0.5, 1])
def test_the_tint_is_the_blend_of_picture_and_colour(share):
    image, colour = RANDOM.integers(0, 256, (60, 90, 3), np.uint8), (255, 200, 0)
    mask = np.asfortranarray(RANDOM.random((60, 90)) < share)
    blend = np.where(mask[..., None], (1 - 0.45) * image + 0.45 * np.array(colour), image)
    assert (overlay(image, mask, colour) == outline(blend.astype(np.uint8), mask, colour)).all()


@pytest.mark.parametrize("window", [(0, 0, 300, 200), (7, 3, 40, 190), (5, 5, 6, 6)])
def test_sam2_gets_the_pixels_of_its_own_processor(weights, window):
    sam, given = Sam2(weights["sam2"], None, None, False, torch.device("cpu")), []
    images = RANDOM.integers(0, 256, (2, 200, 300, 3), np.uint8)
    with sam.model.vision_encoder.register_forward_pre_hook(lambda _, x: given.append(x[0])):
        sam.encode_all(images[:1], window)
    crop = images[0, window[1] : window[3], window[0] : window[2]].copy()
    options = {"size": {"height": sam.side, "width": sam.side}, "return_tensors": "pt"}
    expected = sam.processor.image_processor([crop], input_data_format="channels_last", **options)
    assert torch.equal(given[0], expected["pixel_values"]) and given[0].is_contiguous()
