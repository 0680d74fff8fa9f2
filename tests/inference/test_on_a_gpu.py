"""A GPU gets a video's sentences as one batch, returns masks in one copy, and changes no mask."""

import json
import threading
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.parity_samwise import imported, video
from fixtures.pretend_gpu import pretend_gpu
from fixtures.scored_datasets import OUT, score, take_dataset
from fixtures.small_models import save_untrained

import losh
from losh.core.media.stores import FrameStore
from losh.errors import UserError
from losh.inference.factory import load_segmenter, network_segmenter
from losh.inference.finished_parts import FinishedParts
from losh.inference.options import Options
from losh.inference.predictor import Predictor
from losh.video_tool.predict.clips import ArrayClip

CPU, SIZE = torch.device("cpu"), (61, 83)
FRAMES = np.random.default_rng(0).integers(0, 255, (10, 48, 64, 3), np.uint8)
ACTIONS = "", " moving", " is moving left", " that is moving up and then moving right"
PAIRS = [(f"{x}{does}", x) for x in ("the disc", "a big red square") for does in ACTIONS]
"""Eight sentences, whose long and short texts differ in length."""
LOSH = {"short_stream": True, "cross_attention": True, "cross_attention_start": "aligned"}


@pytest.fixture
def batches(monkeypatch):
    """Give the number of sentences of each forward pass."""
    seen, run = [], Predictor.run
    monkeypatch.setattr(Predictor, "run", lambda *given: seen.append(len(given[2])) or run(*given))
    return seen


def tracker_of(model, device=CPU, budget=2**40, **options):
    options = Options(precision="fp32", **options)
    if isinstance(model, Path):
        tracker = load_segmenter(model, device, options).tracker
    else:
        tracker = network_segmenter(*model, device, options).tracker
    compute = replace(tracker.predictor.compute, budget=budget)
    return replace(tracker, predictor=replace(tracker.predictor, compute=compute))


def masks_of(tracker, pairs=PAIRS, frames=FRAMES):
    """Return bool [E, T, H, W]."""
    found = tracker.start(ArrayClip(frames), pairs)
    return np.stack([[one.mask(SIZE) for one in objects] for _, objects in found], 1)


def assert_same(masks, expected):
    assert 0.01 < expected.mean() < 0.99, "the masks must be able to differ"
    for one, other in zip(masks, expected, strict=True):
        assert (one & other).sum() >= 0.999 * (one | other).sum()


def threshold_for(model, pair, frames=FRAMES, **options):
    """Return one that cuts through the masks of random weights."""
    _, (found,) = next(tracker_of(model, **options).start(ArrayClip(frames), [pair]))
    return float(np.median(found.probability(SIZE)))


@pytest.mark.parametrize("chunk", [None, 4])
@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg"])
def test_a_sentences_masks_do_not_depend_on_the_others(base, chunk, batches, tmp_path):
    model = save_untrained(tmp_path / "model.safetensors", model__base=base)
    options = {"chunk": chunk, "rule": "mean"}
    tracker = tracker_of(model, threshold=threshold_for(model, PAIRS[0], **options), **options)
    alone = np.concatenate([masks_of(tracker, [pair]) for pair in PAIRS[::3]])
    batches.clear()
    assert_same(masks_of(tracker, PAIRS[::3]), alone)
    assert batches[0] == 3


@pytest.mark.integration
@pytest.mark.parametrize("changes", [None, LOSH], ids=["base", "losh"])
def test_each_sentence_of_a_batch_has_its_own_memory(changes, batches):
    model, frames, pairs = imported("video", changes), video(10, 61, 110)[0], PAIRS[1::6]
    tracker = tracker_of(model, threshold=threshold_for(model, pairs[0], frames[:2]))
    alone = np.concatenate([masks_of(tracker, [pair], frames) for pair in pairs])
    batches.clear()
    assert_same(masks_of(tracker, pairs, frames), alone)
    assert batches == [2, 2] and (alone[0] != alone[1]).any()


def test_a_batch_keeps_to_the_budget_and_a_base_must_allow_it(untrained, batches, monkeypatch):
    tracker = tracker_of(untrained)
    base = tracker.predictor.model.base
    each = 2 * 2 * base.d_model * FRAMES[..., 0].size  # of two streams
    for budget, expected in ((3 * each, [3, 3, 2]), (0, [1] * 8)):
        batches.clear()
        masks_of(tracker_of(untrained, budget=budget))
        assert batches == expected
    batches.clear()
    monkeypatch.setattr(type(base), "batches_sentences", False)
    masks_of(tracker)
    assert batches == [1] * 8


def test_sentences_that_do_not_fit_together_run_one_by_one(untrained, monkeypatch):
    expected, run = masks_of(tracker_of(untrained, budget=0)), Predictor.run

    def small_device(self, clips, long, *others):
        if len(long) > 1:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return run(self, clips, long, *others)

    monkeypatch.setattr(Predictor, "run", small_device)
    assert np.array_equal(masks_of(tracker_of(untrained)), expected)


@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg"])
def test_eight_sentences_of_ten_frames_wait_at_most_six_times(base, tmp_path):
    file = save_untrained(tmp_path / "model.safetensors", model__base=base)
    with pretend_gpu("cuda") as gpu:
        model = losh.load(file)
        gpu.waits.clear()
        masks = model.segment(FRAMES, [long for long, _ in PAIRS], short=[x for _, x in PAIRS])
    assert masks.shape == (8, *FRAMES.shape[:3]) and 0 < gpu.waits.total() <= 6, gpu.waits


@pytest.mark.parametrize("budget", [0, 2**40], ids=["in_parts", "at_once"])
@pytest.mark.parametrize("kind", ["cuda", "mps"])
def test_a_gpus_masks_are_a_cpus(kind, budget, untrained):
    options = {"chunk": 4, "rule": "mean"}
    options["threshold"] = threshold_for(untrained, PAIRS[0], **options)
    pairs = [*PAIRS[:3], PAIRS[0]]
    expected = masks_of(tracker_of(untrained, **options), pairs)
    with pretend_gpu(kind) as gpu:
        assert_same(masks_of(tracker_of(untrained, gpu.device, budget, **options), pairs), expected)


@pytest.mark.needs_gpu
@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg", "samwise"])
def test_a_real_gpus_masks_in_float32_are_a_cpus(base, tmp_path):
    def model():
        path = tmp_path / "model.safetensors"
        if base == "samwise":
            return imported("video", LOSH)
        return path if path.exists() else save_untrained(path, model__base=base)

    frames, pairs = video(10, 61, 110)[0] if base == "samwise" else FRAMES, PAIRS[1::3]
    threshold = threshold_for(model(), pairs[0], frames[:2] if base == "samwise" else frames)
    expected, found = (
        masks_of(tracker_of(model(), torch.device(name), threshold=threshold), pairs, frames)
        for name in ("cpu", "cuda")
    )
    assert_same(found, expected)


def test_a_long_video_takes_no_more_of_a_gpu_than_the_budget_allows(untrained):
    peaks, budget = [], 20_000
    for count in (8, 48):
        with pretend_gpu("cuda") as gpu:
            tracker = tracker_of(untrained, gpu.device, budget, chunk=4)
            masks_of(tracker, PAIRS[:2], np.resize(FRAMES, (count, 48, 64, 3)))
            peaks.append(gpu.peak)
    assert peaks[1] - peaks[0] <= budget


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["a2d_sentences", "mevis", "refer_davis17", "folder"])
def test_threads_write_the_masks_that_a_cpu_does(kind, untrained, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    take_dataset(kind)
    changes = {"rule": "mean", "pictures": 2, "precision": "fp32"}
    expected, masks = score(untrained, **changes), (OUT / "masks.zip").read_bytes()
    writers, write = set(), FinishedParts.write
    monkeypatch.setattr(
        FinishedParts, "write", lambda *x: writers.add(threading.current_thread()) or write(*x)
    )
    monkeypatch.setattr("losh.evaluate.video_scorer.core_count", lambda: 2)
    with pretend_gpu("cuda"), monkeypatch.context() as patch:
        patch.setenv("LOSH_WORKERS", "2")
        assert json.dumps(score(untrained, **changes)) == json.dumps(expected)
    assert (OUT / "masks.zip").read_bytes() == masks and len(writers) > 1


@pytest.mark.integration
@pytest.mark.parametrize("fault", ["reading", "writing", "signal"])
def test_a_fault_in_any_thread_ends_the_stage(fault, untrained, batches, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    take_dataset("folder")
    frame, run = FrameStore.frame, Predictor.run
    last = max(
        x for x, row in FrameStore(Path("data/frames/d")).videos.items() if row["split"] != "train"
    )

    def fail(*_):
        raise UserError("it is broken", "Mend it")

    def interrupted(*given):
        if batches:
            raise KeyboardInterrupt
        return run(*given)

    with pretend_gpu("cuda"):
        with monkeypatch.context() as patch:
            if fault == "reading":
                patch.setattr(FrameStore, "frame", lambda *x: (fail if x[1] == last else frame)(*x))
            elif fault == "writing":
                patch.setattr(FinishedParts, "write", fail)
            else:
                patch.setattr(Predictor, "run", interrupted)
            with (
                pytest.raises(KeyboardInterrupt) if fault == "signal" else one_line_error("broken")
            ):
                score(untrained, on_error="skip" if fault == "writing" else "stop")
        assert not Path("metrics").exists()
        assert not [
            x for x in threading.enumerate() if x.name.startswith(("behind", "read-", "mapped"))
        ]
        batches.clear()
        score(untrained)
    assert len(batches) == (2 if fault == "writing" else 1), "the finished video is kept"
