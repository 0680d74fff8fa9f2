"""Quality, precision and scores of following, and how it keeps a GPU busy."""

from itertools import chain
from unittest.mock import Mock

import numpy as np
import pytest
import torch
from fixtures.losh_sam2_models import save_losh_sam2_models
from fixtures.pretend_gpu import pretend_gpu

from losh.core.media.masks import encode, mask_iou
from losh.core.params import ZeroShotParams
from losh.networks.pretrained import computing
from losh.video_tool.candidates.proposals import Proposer
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.prompts import DetectionPrompt, Outline, Prompt
from losh.video_tool.pretrained.sam2 import BATCH, Track, load_sam2
from losh.video_tool.tracking import shot_tracker
from losh.video_tool.tracking.motion_model import MotionModel
from losh.video_tool.tracking.shot_tracker import ShotTracker
from losh.video_tool.zero_shot.find import make_model

CPU, CUDA = torch.device("cpu"), torch.device("cuda")
CLIP = ArrayClip(np.random.default_rng(0).integers(0, 255, (2 * BATCH, 48, 64, 3), np.uint8))
BOXES = [(4, 4, 30, 30), (20, 10, 60, 40), (1, 1, 9, 9)]


def changed(params, **values):
    return params.model_copy(update=values)


@pytest.mark.parametrize(
    ("quality", "steps"), [(None, [4, 4]), ("fast", [4, 4]), ("best", [1, 1]), ("auto", [4, 1])]
)
def test_only_auto_depends_on_the_device(quality, steps):
    params = ZeroShotParams(quality=quality)
    assert [ShotTracker(CLIP, params, device).step for device in (CPU, CUDA)] == steps


def test_best_is_as_published_and_a_track_side_shares_the_weights(params):
    fast = changed(params, sam2_side=128, sam2_track_side=96, sam2_memory=1)
    large, small = load_sam2(fast, CPU), ShotTracker(CLIP, fast, CPU).sam
    assert (large.side, small.side, small.model.num_maskmem) == (128, 96, 2)
    for pair in zip(large.model.parameters(), small.model.parameters(), strict=True):
        assert pair[0].data_ptr() == pair[1].data_ptr()
    best = ShotTracker(CLIP, changed(fast, quality="best"), CPU).sam
    assert not best.is_reduced and (best.side, best.model.num_maskmem) == (64, 7)


def test_objects_that_touch_are_tracked_at_the_larger_side(params, monkeypatch):
    sides, mask = [], encode(np.ones(CLIP.size, bool))

    def track(tracking, objects):
        sides.append(tracking.sam.side)
        return [[mask] * tracking.video.count for _ in objects]

    monkeypatch.setattr(shot_tracker.Tracking, "track", track)
    tracker = ShotTracker(CLIP, changed(params, sam2_side=128, sam2_track_side=96), CPU)
    for neighbours in (), (mask,):
        tracker.track([[DetectionPrompt(0, mask=mask, neighbours=neighbours)]])
    assert sides == [96, 128]


def test_auto_is_float32_even_on_a_cpu_with_bfloat16(monkeypatch):
    capabilities = {"avx512_bf16": True, "amx_bf16": True}
    monkeypatch.setattr("torch.cpu.get_capabilities", lambda: capabilities, raising=False)
    names = None, "fp32", "bf16", "auto"
    types = [computing.compute_of(ZeroShotParams(precision=name), CPU).dtype for name in names]
    assert [one == torch.bfloat16 for one in types] == [False, False, True, False]


def test_all_networks_compute_in_bfloat16_and_the_caller_does_not(params, tmp_path):
    params = changed(params, sam2_side=96, sam2_track_side=64)
    params = changed(params, precision="bf16", key_frames=1, **save_losh_sam2_models(tmp_path))
    types, model = set(), make_model("losh_sam2", params)

    def note(module, _, output):
        if isinstance(module, torch.nn.Conv2d):
            types.add(output.dtype)

    with torch.nn.modules.module.register_module_forward_hook(note):
        (ranking,) = model.propose(CLIP, [("a person",) * 2])
        target = [ranking.pick(1), Prompt(1, point=(5, 5))]
        for _ in model.follow(CLIP, [target]):
            assert not torch.is_autocast_enabled("cpu")
    assert types == {torch.bfloat16}


def test_each_frame_has_its_own_score(params):
    frames = make_model("losh_sam2", params).follow(CLIP, [Prompt(0, BOXES[0])])
    scores = [one.score for _, (one,) in frames if one.rles]
    assert len(set(scores)) > 3 and all(0 < score < 1 for score in scores)


def test_a_given_mask_has_the_confidence_of_its_outline(params, monkeypatch):
    sam, mask = load_sam2(params, CPU), encode(np.ones(CLIP.size, bool))
    monkeypatch.setattr(sam, "segment", lambda *_, several: [(mask, 0.75)])
    frame = sam.encode(CLIP.array[0])
    tracks = [Track(sam, frame, kind(0, mask=mask), 1) for kind in (Prompt, Outline)]
    assert [float(one.confidence) for one in tracks] == [0.75, 1.0]


def ours(gpu):
    """Return the waits in SAM 2 and in tracking."""
    files = "video_tool/tracking", "video_tool/pretrained/sam2"
    return sum(n for line, n in gpu.waits.items() if line.startswith(files))


def test_a_gpu_tracks_in_batches_and_finds_the_same(params):
    params, objects = (
        changed(params, quality="best"),
        [[Prompt(0, point=box[:2])] for box in BOXES[:2]],
    )
    expected, batches = ShotTracker(CLIP, params, CPU).track(objects), []
    with pretend_gpu("cuda") as gpu:
        tracker = ShotTracker(CLIP, params, gpu.device)
        encoder = tracker.sam.model.vision_encoder
        with encoder.register_forward_pre_hook(lambda _, given: batches.append(len(given[0]))):
            found = tracker.track(objects, repairs=False)
    assert batches == [BATCH, BATCH] and ours(gpu) == 4, gpu.waits
    assert any(found[0])
    assert np.mean([*map(mask_iou, chain(*found), chain(*expected), strict=True)]) > 0.98


def test_a_gpu_outlines_and_guards_as_a_cpu_does_and_still_encodes_in_batches(params):
    params = changed(params, quality="best", cuts=True)
    objects = [[Prompt(0, box)] for box in BOXES[:2]]
    expected, batches = ShotTracker(CLIP, params, CPU).track(objects), []
    with pretend_gpu("cuda") as gpu:
        tracker = ShotTracker(CLIP, params, gpu.device)
        encoder = tracker.sam.model.vision_encoder
        with encoder.register_forward_pre_hook(lambda _, given: batches.append(len(given[0]))):
            found = tracker.track(objects, repairs=False)
    assert batches[-2:] == [BATCH, BATCH]
    assert any(found[0])
    assert np.mean([*map(mask_iou, chain(*found), chain(*expected), strict=True)]) > 0.98


def test_a_gpu_outlines_boxes_together_and_finds_the_same(params):
    sam = load_sam2(params, CPU)
    expected = [sam.segment(sam.encode(CLIP.array[1]), box, several=True) for box in BOXES]
    with pretend_gpu("cuda") as gpu:
        sam = load_sam2(params, gpu.device)
        found = sam.segment_all(sam.encode_all(CLIP.array[:2])[1], BOXES, several=True)
    assert ours(gpu) == 2 and any(found)
    for (mask, quality), (other, same) in zip(chain(*found), chain(*expected), strict=True):
        assert mask_iou(mask, other) > 0.98 and quality == pytest.approx(same, abs=1e-4)


def test_a_gpu_encodes_the_key_frames_together(params, tmp_path, monkeypatch):
    tracked, waits_of_linking = Proposer._followed, []

    def counted(*given):
        before = ours(gpu)
        mask = tracked(*given)
        waits_of_linking.append(ours(gpu) - before)
        return mask

    monkeypatch.setattr(Proposer, "_followed", counted)  # how often it runs depends on the weights
    params, batches = changed(params, cuts=True, **save_losh_sam2_models(tmp_path)), []
    with pretend_gpu("cuda") as gpu:
        encoder = load_sam2(params, gpu.device).model.vision_encoder
        with encoder.register_forward_pre_hook(lambda _, given: batches.append(len(given[0]))):
            make_model("losh_sam2", params, gpu.device).proposals(CLIP, [("a person",) * 2])
    assert batches == [params.key_frames] and set(waits_of_linking) == {1}
    assert ours(gpu) - sum(waits_of_linking) == 2 * params.key_frames, gpu.waits


@pytest.mark.parametrize("doubted", [None, BATCH + 3])
def test_a_gpu_checks_its_masks_by_the_batch_and_goes_back_if_one_fails(
    params, monkeypatch, doubted
):
    monkeypatch.setattr(MotionModel, "admits", lambda _, t, *__: t != doubted)
    params, objects = changed(params, quality="best", cuts=True), [[Prompt(0, point=(4, 4))]]
    (expected,) = ShotTracker(CLIP, params, CPU).track(objects)
    with pretend_gpu("cuda") as gpu:
        (found,) = ShotTracker(CLIP, params, gpu.device).track(objects)
    assert [t for t, mask in enumerate(found) if not mask] == [doubted] * bool(doubted)
    assert min(map(mask_iou, found, expected, strict=True)) > 0.98
    assert ours(gpu) == 2 * (3 + BATCH * bool(doubted)), gpu.waits


def test_objects_share_a_decoded_frame_and_no_prompt_is_outlined_twice(params, monkeypatch):
    prompts = [Prompt(3, box=box) for box in BOXES]
    expected = [ShotTracker(CLIP, params, CPU).outline(prompt) for prompt in prompts]
    for name in ("images_of", "outline"):
        monkeypatch.setattr(shot_tracker, name, Mock(wraps=getattr(shot_tracker, name)))
    tracker = ShotTracker(CLIP, params, CPU)
    assert [tracker.outline(prompt) for prompt in 2 * prompts] == 2 * expected
    assert (shot_tracker.images_of.call_count, shot_tracker.outline.call_count) == (1, len(BOXES))
