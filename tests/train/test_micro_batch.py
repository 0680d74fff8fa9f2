"""Training finds the micro-batch that fits, keeps it, and lowers it when memory runs out."""

import json
import math
import sys
from functools import partial

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.launched_training import finished, start_training, stopped_at
from fixtures.pretend_gpu import pretend_gpu
from fixtures.tiny_training import tiny_params

from losh.core.media.resizing import InputSize
from losh.core.runtime.distributed import Processes, launch
from losh.data.clips.augmentation import AugmentedClips, draw_transform
from losh.data.clips.samples import group_samples
from losh.inference.predictor import Predictor
from losh.train import micro_batch, training
from losh.train.clip_training import ClipTraining
from losh.train.inputs import load_train_samples
from losh.train.trainer import Trainer

BRIEF = {"train__epochs": 1, "train__steps_per_epoch": 2, "train__validation_fraction": 0.0}
BRIEF["train__precision"] = "fp32"  # with AMX, bf16 rounds by the size of the micro-batch


def run(out, data, **changes):
    params = tiny_params(**BRIEF | changes)
    return training.train(params, out / "model", out / "metrics", data, out / "scratch")


def setting(summary):
    return summary["micro_batch"], summary["checkpointing"]


@pytest.fixture(scope="module")
def needs(tiny_data, tmp_path_factory):
    """By setting, as the variable and the parameter force it: the GPU's peak, and the summary."""
    found = {}
    for clips, checkpointing in ((2, False), (1, False), (1, True)):
        with pytest.MonkeyPatch.context() as patch, pretend_gpu("cuda") as gpu:
            patch.setenv("LOSH_CLIPS_PER_DEVICE", str(clips))
            out = tmp_path_factory.mktemp("needs")
            summary = run(out, tiny_data, train__checkpoint_blocks=checkpointing)
        assert setting(summary) == (clips, checkpointing)
        found[clips, checkpointing] = gpu.peak, summary
    return found


@pytest.mark.integration
@pytest.mark.parametrize("wanted", [(2, False), (1, True)])
def test_the_fastest_setting_that_fits_is_taken(wanted, needs, tiny_data, tmp_path, capsys):
    peak, forced = needs[wanted]
    with pretend_gpu("cuda", 1.02 * peak):
        summary = run(tmp_path, tiny_data)
    assert summary == forced == json.loads((tmp_path / "metrics/train.json").read_text())
    assert summary["loss"] == pytest.approx(needs[1, False][1]["loss"], rel=1e-3)
    printed = capsys.readouterr().out
    assert f"4 clip(s) per process and step, in micro-batches of {wanted[0]} clip(s)" in printed
    assert "memory ran out" not in printed, "the trial must find it, not a step"


@pytest.mark.integration
def test_a_resumed_training_keeps_its_setting_on_a_larger_gpu(needs, tiny_data, tmp_path):
    peak, forced = needs[1, False]
    with pretend_gpu("cuda", 1.02 * peak), stopped_at(1):
        run(tmp_path, tiny_data)
    with pretend_gpu("cuda"):
        assert run(tmp_path, tiny_data) == forced


@pytest.mark.integration
def test_it_resumes_smaller_when_memory_runs_out(needs, tiny_data, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("LOSH_SAVE_EVERY", "0")
    save = Trainer.save
    with pretend_gpu("cuda") as gpu:

        def another_program_starts(trainer):
            save(trainer)
            gpu.memory = 1.02 * needs[2, False][0]

        monkeypatch.setattr(Trainer, "save", another_program_starts)
        summary = run(tmp_path, tiny_data)
    printed = capsys.readouterr().out
    assert printed.count("memory ran out at step 2") == 1 and "resuming at step 1 of 2" in printed
    assert setting(summary) == (2, False) and summary["steps"] == 2
    assert summary["loss"] == pytest.approx(needs[2, False][1]["loss"], rel=1e-2)


@pytest.mark.integration
def test_the_variable_is_not_lowered_and_too_little_memory_fails_first(
    needs, tiny_data, tmp_path, monkeypatch
):
    monkeypatch.setenv("LOSH_CLIPS_PER_DEVICE", "4")
    words = "largest clip (4 frames of ", "micro-batches of 4", "unset LOSH_CLIPS_PER_DEVICE"
    with pretend_gpu("cuda", 1.02 * needs[1, True][0]), one_line_error(*words):
        run(tmp_path, tiny_data)
    assert not (tmp_path / "model").exists() and not list(tmp_path.rglob("micro_batch.json"))


@pytest.mark.integration
def test_a_cpu_counts_what_a_clip_keeps(tiny_data, tmp_path, monkeypatch):
    count, kept = micro_batch._kept_bytes, []
    monkeypatch.setattr(micro_batch, "_kept_bytes", lambda *x: kept.append(count(*x)) or kept[-1])
    assert setting(run(tmp_path / "ample", tiny_data)) == (4, False)
    assert len(kept) == 1, "one clip tells"
    for clips, wanted in ((3.9, (2, False)), (0.5, (1, True))):
        limit = micro_batch.LIBRARIES + micro_batch._PEAK * clips * kept[0]
        monkeypatch.setattr(micro_batch, "memory_limit", lambda limit=limit: limit)
        assert setting(run(tmp_path / str(clips), tiny_data)) == wanted


@pytest.mark.integration
def test_all_processes_follow_the_one_whose_memory_runs_out(tiny_data, tmp_path):
    """The second one fails at step 2, while the first waits for its gradients."""
    variables = {"LOSH_PROCESSES": "2", "LOSH_SAVE_EVERY": "0", "CLIPS_THAT_FIT": "[2, 2, 1]"}
    printed = finished(start_training(tmp_path, tiny_data, BRIEF, **variables))
    assert "memory ran out at step 2" in printed and "resuming at step 1 of 2" in printed
    assert "Traceback" not in printed and "error:" not in printed
    assert setting(json.loads((tmp_path / "metrics/train.json").read_text())) == (1, False)


def test_a_process_takes_the_smaller_setting_of_another(tiny_data, tmp_path, monkeypatch):
    def with_another(_, value):
        return [value, 2] if type(value) is int else [value]

    monkeypatch.setattr("losh.core.runtime.distributed.Processes.gather", with_another)
    monkeypatch.setattr(Trainer, "run_epoch", lambda x, _: sys.exit(x.task.micro_batch))
    with pytest.raises(SystemExit) as stop:
        run(tmp_path, tiny_data)
    assert stop.value.code == 1, "the third of 4, 2 and 1"


RUN_OUT = """
from losh.errors import memory_advice
with memory_advice("Advice for the GPU", "Advice for the host"):
    raise RuntimeError("CUDA out of memory. Tried to allocate more")
"""


@pytest.mark.integration
def test_a_lack_of_memory_in_a_launched_process_keeps_its_cause_and_advice():
    with one_line_error("memory ran out (CUDA out of memory", "Advice for the GPU"):
        launch(partial(exec, RUN_OUT, {}), 2)


@pytest.mark.parametrize("crop", [0.0, 0.5])
def test_no_draw_is_larger_than_the_clip_that_is_tried(crop, tiny_data):
    """With ReferFormer's published sizes, and a portrait video among the others."""
    changes = {"short_sides": [288, 512], "long_side": 640, "crop__probability": crop}
    params = tiny_params(**{f"train__augmentation__{k}": v for k, v in changes.items()}).train
    groups = group_samples(load_train_samples(["tiny"], tiny_data)[0], 1)
    size = InputSize(360, 640)
    dataset = AugmentedClips(tiny_data, groups, size, 0.5, params.augmentation)
    frames = [(720, 1280), (1280, 720)]
    for group in groups:
        row = dataset.frames["tiny"].videos[group[0].video]
        row["height"], row["width"] = frames[group[0].video == groups[0][0].video]
    rng = np.random.default_rng(0)
    drawn = [
        draw_transform(frame, size, params.augmentation, rng, False).size for frame in frames * 999
    ]
    alone, padded = micro_batch._largest_sizes(dataset)
    assert padded == tuple(np.max(drawn, 0)) == (640, 640)
    assert 0.99 * math.prod(alone) <= max(map(math.prod, drawn)) <= 1.002 * math.prod(alone)


@pytest.mark.parametrize(
    ("asked", "fitting", "wanted", "why"),
    [
        (3, (4, 4), (3, False), None),
        (3, (2, 3), (3, True), None),
        (3, (1, 2), (2, True), "did not fit"),
        (6, (4, 4), (4, False), "no more clips"),
    ],
)
def test_the_asked_micro_batch_is_kept_if_possible(
    asked, fitting, wanted, why, tiny_data, tmp_path, monkeypatch, capsys
):
    """`fitting`: clips without and with checkpointing."""
    events = []

    def fits(_, one, *__):
        events.append("try")
        return one.micro_batch <= fitting[one.checkpointing]

    monkeypatch.setattr(micro_batch.MicroBatching, "_fits", fits)
    monkeypatch.setattr("torch.cuda.empty_cache", lambda: events.append("empty"))
    monkeypatch.setattr(Trainer, "run_epoch", lambda x, _: sys.exit(x.micro_batching.chosen))
    with pytest.raises(SystemExit) as stop:
        run(tmp_path, tiny_data, train__micro_batch=asked)
    assert setting(stop.value.code) == wanted and events == ["try", "empty"] * events.count("try")
    note = capsys.readouterr().out.partition(f"train.micro_batch is {asked}")[2]
    assert why in note if why else not note


def test_a_gpu_tries_several_clips_at_their_padded_size(tiny_data, tmp_path, monkeypatch):
    tried = []

    def attempt(trainer, loaded):
        tried.append((trainer.task.micro_batch, *loaded[0].frames.shape[1:3]))
        raise RuntimeError("cuFFT error: CUFFT_ALLOC_FAILED")

    monkeypatch.setattr(micro_batch, "_largest_sizes", lambda _: ((48, 64), (64, 64)))
    monkeypatch.setattr(Trainer, "_attempt", attempt)
    with pretend_gpu("cuda"), one_line_error("memory ran out"):
        run(tmp_path, tiny_data)
    assert tried == [(4, 64, 64), (2, 64, 64), (1, 48, 64), (1, 48, 64)]


@pytest.mark.parametrize(
    ("message", "free", "expected"),
    [
        ("cuDNN error: CUDNN_STATUS_INTERNAL_ERROR_DEVICE_ALLOCATION_FAILED", 50, True),
        ("ncclUnhandledCudaError: Call failed.\nFailed to CUDA calloc 8388608 bytes", 50, True),
        ("GET was unable to find an engine to execute this computation", 1, True),
        ("GET was unable to find an engine to execute this computation", 50, False),
    ],
)
def test_the_libraries_words_for_a_lack_of_memory(message, free, expected, monkeypatch):
    monkeypatch.setattr("torch.cuda.is_initialized", lambda: True)
    monkeypatch.setattr("torch.cuda.mem_get_info", lambda: (free, 100))
    assert micro_batch.is_out_of_memory(RuntimeError(message)) == expected


@pytest.mark.parametrize(
    ("what", "limit", "expected"),
    [
        ("a primitive", 2**32, True),
        ("a primitive", -1, False),
        ("a primitive descriptor", 9, False),
    ],
)
def test_onednn_lacks_memory_under_a_limit_of_the_address_space(what, limit, expected, monkeypatch):
    monkeypatch.setattr("resource.getrlimit", lambda _: (limit, -1))
    assert micro_batch.is_out_of_memory(RuntimeError(f"could not create {what}")) == expected


@pytest.mark.integration
def test_validation_halves_its_batch_and_loses_no_sample(tiny_data, tmp_path, monkeypatch, capsys):
    whole, seen = Predictor.run, []

    def validated(most):
        def limited(self, clips, long, short):
            if len(long) > most:
                raise RuntimeError("CUDA out of memory")
            seen.extend(long)
            return whole(self, clips, long, short)

        seen.clear()
        monkeypatch.setattr(Predictor, "run", limited)
        changes = {"train__validation_fraction": 0.4, "train__steps_per_epoch": 1}
        return run(tmp_path / str(most), tiny_data, **changes)["validation"], list(seen)

    scores, sentences = validated(8)
    assert validated(1) == (pytest.approx(scores, abs=1e-3), sentences)
    assert "predicted in batches of 1" in capsys.readouterr().out
    with pytest.raises(RuntimeError, match="out of memory"):
        validated(0)


@pytest.mark.parametrize(
    ("record", "resumes", "asked", "wanted"),
    [
        ({}, False, None, 4),
        ({}, True, 4, 4),
        ({"first": {"micro_batch": 1, "checkpointing": True}}, True, None, 1),
        ({"first": {"micro_batch": 4, "checkpointing": False}}, True, None, 4),
        ({"device": "Tesla V100"}, True, None, 4),
        ({"limit": {"micro_batch": 2, "checkpointing": False}}, False, 4, 2),
        ({"limit": {"micro_batch": 2, "checkpointing": False}, "device": "T4"}, False, 4, 4),
    ],
)
def test_an_earlier_start_limits_the_micro_batch_only_with_a_reason(
    record, resumes, asked, wanted, tiny_data, tmp_path, monkeypatch, capsys
):
    params, alone = tiny_params(train__micro_batch=asked), Processes(0, 1, torch.device("cpu"))
    task, file = ClipTraining(params, tiny_data), tmp_path / "micro_batch.json"
    file.write_text(json.dumps({"micro_batch": 1, "checkpointing": True, "device": "cpu"} | record))
    monkeypatch.setattr(micro_batch.MicroBatching, "_fits", lambda *_: True)
    clips = task.prepare_items(tmp_path, alone)
    batching = micro_batch.MicroBatching(task, clips, 4, params.train, alone, file, resumes)
    batching.choose(print)
    assert batching.chosen == {"micro_batch": wanted, "checkpointing": wanted == 1}
    printed = capsys.readouterr().out
    assert (str(file) in printed) == (wanted < 4) and "did not fit" not in printed
