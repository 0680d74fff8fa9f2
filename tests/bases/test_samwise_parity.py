"""SAMWISE against the release's outputs, see tests/fixtures/parity/samwise_parity.md."""

import argparse

import numpy as np
import pytest
import torch
from fixtures.parity_harness import draw, load_arrays
from fixtures.parity_samwise import (
    RATE,
    SENTENCES,
    SIDE,
    STEPS,
    checkpoint,
    imported,
    tracked_logits,
    training_batch,
    video,
)
from fixtures.small_models import consistency_params, loss_params
from fixtures.tiny_training import tiny_params

from losh.bases.released.convert import export_released, import_released
from losh.bases.released.formats import FORMATS
from losh.data.clips.batches import pad_frames
from losh.inference.text_cache import TextCache
from losh.networks.losh.structures import Clips, Targets
from losh.train.criterion import Criterion
from losh.train.optimizers import make_optimizer
from losh.train.step import TrainingBatch, TrainingStep
from losh.train.trainer import rate_factor, update_weights

pytestmark = pytest.mark.integration
CPU = torch.device("cpu")


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    """Cut the memory attention of these small frames into blocks, as that of large ones is."""
    monkeypatch.setattr("losh.bases.samwise.memory._BLOCK", 50)


@pytest.mark.parametrize(("kind", "frames", "sentences"), [("video", 25, 2), ("refcoco", 3, 1)])
def test_a_videos_logits_are_the_releases(kind, frames, sentences):
    """The video has blanked frames, switches, more pointers than are read, and a chunk of one."""
    ours = tracked_logits(*imported(kind), video(frames, 61, 110)[0], SENTENCES[:sentences])
    for i, logits in enumerate(ours):
        expected = load_arrays("samwise")[f"{kind}/logits/{i}"]
        np.testing.assert_allclose(logits[:, ::3, ::3], expected, atol=2e-4, rtol=1e-6)


@pytest.mark.parametrize("kind", ["base", pytest.param("large", marks=pytest.mark.slow)])
def test_the_other_sizes_are_the_releases(kind):
    (ours,) = tracked_logits(*imported(kind), video(2, 61, 110)[0], SENTENCES[:1])
    expected = load_arrays("samwise")[f"{kind}/logits"]
    np.testing.assert_allclose(ours[:, ::3, ::3], expected, atol=2e-4, rtol=1e-6)


def summaries(tensors):
    """Return each tensor's norm, and its product with a fixed draw."""
    return np.array([[x.norm(), (x.numpy() * draw("probe", x.shape)).sum()] for x in tensors])


def misfits(names, ours, expected, share):
    """Name the `summaries` that differ by more than a share of their tensor's norm."""
    off = abs(ours - expected).max(1) / (expected[:, 0] + 1e-3 * expected[:, 0].max())
    return {str(name): float(x) for name, x in zip(names, off, strict=True) if not x <= share}


@pytest.mark.parametrize(("kind", "clip_norm"), [("video", 1.0), ("refcoco", 0.1)])
def test_three_steps_give_the_releases_losses_gradients_and_weights(kind, clip_norm):
    model, _ = imported(kind, dropout=0.0)
    arrays, name_of = load_arrays("samwise"), FORMATS["samwise"].released_name
    options = tiny_params(
        train__learning_rate=RATE,
        train__backbone_learning_rate=0.0,
        train__text_encoder_learning_rate=0.0,
        train__weight_decay=0.0,
        train__warmup_steps=0,
        train__schedule="steps",
        train__milestones=[2],
        train__gamma=0.1,
        train__losses__consistency=0.0,
    ).train
    optimizer, texts = make_optimizer(model.train(), options), TextCache(model.text_encoder, CPU)
    step = TrainingStep(model, Criterion(model.base, loss_params(), consistency_params()))
    weights = {name_of(k): x for k, x in model.state_dict(keep_vars=True).items()}
    start = {name: x.detach().clone() for name, x in weights.items()}
    scaler = torch.amp.GradScaler("cpu", 1.0)
    for number in range(STEPS):
        frames, masks, sentences = zip(*training_batch(kind, number), strict=True)
        form = model.base.padded(model.base.input_format(training=True))
        pixels, pad = pad_frames([*map(torch.from_numpy, frames)], CPU, form)
        clips = Clips(pixels, pad, torch.arange(pad.shape[1]).expand(len(pad), -1))
        targets = [Targets(torch.from_numpy(x)[None], 0, torch.ones(len(x)) > 0) for x in masks]
        losses = step(TrainingBatch(clips, texts.inputs([*sentences]), None, targets, None))
        scaler.scale(losses["total"]).backward()
        gradients = {k: x.grad.clone() for k, x in weights.items() if x.grad is not None}
        for group in optimizer.param_groups:
            group["lr"] = RATE * rate_factor(number, 0, STEPS, options)
        norm = update_weights(optimizer, scaler, clip_norm, False)
        ours = [losses["focal"], losses["dice"], losses.get("correction", norm * 0), norm]
        expected = arrays[f"{kind}/losses/{number}"]
        np.testing.assert_allclose(
            [x.item() for x in ours], expected, rtol=2e-3 if number else 1e-4
        )
        if number == 0:
            names, clipped = arrays[f"{kind}/trained"], min(1, clip_norm / norm.item())
            assert gradients.keys() == {*names}
            found = clipped * summaries(gradients[name] for name in names)
            # The release's own gradients move by 0.5 % if its input does by 1e-6: ReLUs flip.
            assert not misfits(names, found, arrays[f"{kind}/gradients"], 0.02)
    names = arrays[f"{kind}/changed"]
    changes = summaries(weights[name].detach() - start[name] for name in names)
    assert not misfits(names, changes, arrays[f"{kind}/changes"], 0.05)


def test_an_export_has_the_files_own_weights_and_imports_again():
    state = checkpoint("video")
    model, config = import_released({"model": state, "args": argparse.Namespace(num_frames=8)})
    back = export_released(model, FORMATS["samwise"])
    assert all(torch.equal(x.to(state[name].dtype), state[name]) for name, x in back.items())
    assert import_released({"model": back})[1] == config
    assert SIDE < config["pipeline"]["side"] == 1024
