"""NaN and infinity never become an empty mask or a score of 0, and cost no training."""

import json

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import tiny_params

import losh
from losh.bases.mttr.network import Pipeline
from losh.evaluate.evaluation import evaluate
from losh.networks.losh.text_encoder import EMBEDDED, load_encoder
from losh.train import trainer
from losh.train.training import train

FRAMES = np.random.default_rng(0).integers(0, 256, (4, 48, 64, 3), np.uint8)


def predict(network, **changes):
    params = tiny_params(**changes)
    clip = losh.ClipMaker(params, network, split="test")(FRAMES, "a car", short="a car")
    return losh.predict_masks(params, network, clip)


def run(data, out, **changes):
    brief = {"train__epochs": 2, "train__steps_per_epoch": 1, "train__batch_size": 1}
    return train(tiny_params(**brief | changes), out / "model", out, data, out / "scratch")


@pytest.mark.parametrize("value", [torch.nan, torch.inf])
@pytest.mark.parametrize("layer", ["class_heads", "refiner"])  # the scores alone; the masks alone
def test_broken_weights_are_named(layer, value):
    network = losh.build_network(tiny_params(model__base="sgmg"))
    [*getattr(network.base, layer).parameters()][-1].data.fill_(value)
    with one_line_error("weights are broken", f"base.{layer}"):
        predict(network)


def test_an_overflow_names_the_precision():
    network = losh.build_network(tiny_params())
    network.base.backbone.patch_embed.proj.weight.data *= 1e6
    assert predict(network).shape == (1, 4, 48, 64)
    with one_line_error("overflow", "fp16", "evaluate.precision"):
        predict(network, evaluate__precision="fp16")


@pytest.mark.parametrize("protocol", ["a2d", "davis"])
def test_an_evaluation_does_not_skip_them(protocol, copied_data, tmp_path):
    network = losh.build_network(params := tiny_params(evaluate__on_error="skip"))
    network.base.queries.weight.data.fill_(torch.nan)
    losh.save_network(network, file := tmp_path / "model.safetensors")
    index = copied_data / "frames/tiny/index.json"
    index.write_text(json.dumps(json.loads(index.read_text()) | {"protocol": protocol}))
    with one_line_error("weights are broken"):
        evaluate("tiny", params.evaluate, copied_data, tmp_path / "metrics", file)
    assert not (tmp_path / "metrics").exists()


def test_a_pretrained_network_with_broken_weights_is_refused(tmp_path):
    (encoder := load_encoder(str(EMBEDDED))).get_input_embeddings().weight.data[5] = torch.nan
    encoder.save_pretrained(tmp_path)
    with one_line_error("broken weights", "word_embeddings"):
        load_encoder(str(tmp_path))


@pytest.mark.integration
@pytest.mark.parametrize("in_fp32_too", [False, True])
def test_an_overflow_in_validation_loses_no_training(in_fp32_too, tiny_data, tmp_path, monkeypatch):
    def decode(self, memory, *rest, usual=Pipeline.decode):
        fails = not self.training and (in_fp32_too or torch.is_autocast_enabled("cpu"))
        return usual(self, memory * torch.inf if fails else memory, *rest)

    monkeypatch.setattr(Pipeline, "decode", decode)
    summary = run(tiny_data, tmp_path, train__precision="bf16")
    assert ("mean_iou" in summary["validation"]) != in_fp32_too
    assert summary["best_epoch"] in ([2] if in_fp32_too else [1, 2])
    assert (tmp_path / "model/model.safetensors").is_file()


@pytest.mark.integration
@pytest.mark.parametrize("overflows", [False, True])
def test_steps_that_fp16_drops_are_counted_and_most_of_them_give_no_model(
    overflows, tiny_data, tmp_path, monkeypatch
):
    monkeypatch.setattr(trainer, "INITIAL_SCALE", 2.0**40 if overflows else 1.0)
    changes = {"train__precision": "fp16", "train__validation_fraction": 0.0}
    if not overflows:
        summary = run(tiny_data, tmp_path, **changes)
        assert (summary["fp16_dropped_steps"], summary["skipped_steps"]) == (0, 0)
    for _ in range(2 * overflows):  # the second run finds the checkpoint of the first
        with one_line_error("fp16 dropped 2 of 2 steps", "train.precision"):
            run(tiny_data, tmp_path, **changes)
    assert (tmp_path / "model/model.safetensors").exists() != overflows


@pytest.mark.integration
def test_a_short_training_in_fp16_finds_its_loss_scale_and_drops_no_first_step(tiny_data, tmp_path):
    changes = {"train__precision": "fp16", "train__validation_fraction": 0.0, "train__epochs": 1}
    assert run(tiny_data, tmp_path, **changes)["fp16_dropped_steps"] == 0
