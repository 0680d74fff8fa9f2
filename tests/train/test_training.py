"""Training on tiny data: outputs, switches, rates, the split, and losses that are not finite."""

import json
import multiprocessing
import subprocess
from pathlib import Path

import pytest
import torch
from fixtures.dataset_fixtures import make_refer_youtube_vos, one_line_error
from fixtures.drawn_clip import Clip, draw_clip
from fixtures.tiny_training import prepare_dataset, tiny_params
from safetensors.torch import load_file

from losh.data.clips.batches import load_batches
from losh.data.clips.padding import PaddedStep
from losh.data.train_data import describe_train_data
from losh.networks.losh.checkpoint import build_model, load_model
from losh.train.criterion import Criterion
from losh.train.curves import draw_curves, write_curves
from losh.train.trainer import Trainer, make_optimizer, rate_factor, update_weights
from losh.train.training import train


def weights(out: Path, name: str = "last") -> dict[str, torch.Tensor]:
    return load_file(out / "model" / f"{name}.safetensors")


def run(out: Path, data: Path, **changes: object) -> dict:
    return train(tiny_params(**changes), out / "model", out / "metrics", data, out / "scratch")


def test_it_writes_weights_curves_and_a_summary(tiny_data: Path, tmp_path: Path, monkeypatch):
    monkeypatch.setattr("losh.train.training.draw_curves", draw_curves)  # see repeated_work.py
    run(tmp_path, tiny_data, train__short_side=40, train__resize_filter="pil_bilinear")
    _, config = load_model(tmp_path / "model" / "model.safetensors")
    assert (config["resize_filter"], config["short_side"]) == ("pil_bilinear", 40)
    summary = json.loads((tmp_path / "metrics" / "train.json").read_text())
    assert summary["epochs"] == 3 and summary["skipped_steps"] == 0
    losses = {"total", "reference", "focal", "dice", "intersection", "consistency"}
    assert losses <= set(summary["loss"])
    assert {"mean_iou", "overall_iou", "precision_at_50"} <= set(summary["validation"])
    curves = tmp_path / "metrics" / "train" / "plots" / "metrics"
    for name in ("loss/dice", "rate/main", "validation/mean_iou"):
        lines = (curves / f"{name}.tsv").read_text().splitlines()
        assert [line.split()[0] for line in lines[1:]] == ["1", "2", "3"]
    assert (tmp_path / "metrics" / "train" / "curves.png").stat().st_size > 10_000
    assert weights(tmp_path, "model").keys() == weights(tmp_path).keys()


def test_one_set_of_workers_pads_all_epochs_and_changes_no_weight(tiny_data, tmp_path, monkeypatch):
    step, given, loaders = Trainer._step, [], []
    changes = {"train__validation_fraction": 0.0, "train__micro_batch": 3}
    run(tmp_path / "alone", tiny_data, **changes)
    monkeypatch.setenv("LOSH_WORKERS", "1")
    monkeypatch.setattr(Trainer, "_step", lambda t, x: given.append(type(x)) or step(t, x))
    monkeypatch.setattr(
        "losh.train.trainer.load_batches", lambda *x: loaders.append(x) or load_batches(*x)
    )
    others = multiprocessing.active_children()
    summary = run(tmp_path / "ahead", tiny_data, **changes)
    assert len(loaders) == 1 and given == [list] + [PaddedStep] * (summary["steps"] - 1)
    assert summary["epochs"] == 3 and {*multiprocessing.active_children()} <= {*others}
    torch.testing.assert_close(*(weights(tmp_path / x) for x in ("alone", "ahead")), atol=0, rtol=0)


def test_denormals_are_flushed_in_a_step_and_nowhere_else(tiny_data: Path, tmp_path, monkeypatch):
    def is_flushed():
        return bool(torch.tensor(1e-30) * 1e-10 == 0)

    def watched(*arguments):
        seen.append(is_flushed())
        return update_weights(*arguments)

    seen = []
    monkeypatch.setattr("losh.train.trainer.update_weights", watched)
    run(tmp_path, tiny_data, train__epochs=1)
    assert seen and all(seen) and not is_flushed()


def test_each_step_draws_other_dropout(tiny_data: Path, tmp_path: Path, monkeypatch):
    states, forward = [], Trainer._forward

    def watched(trainer, *arguments):
        states.append(torch.get_rng_state().numpy().tobytes())
        return forward(trainer, *arguments)

    monkeypatch.setattr(Trainer, "_forward", watched)
    short = {"train__batch_size": 1, "train__validation_fraction": 0.0}
    run(tmp_path, tiny_data, train__epochs=2, train__steps_per_epoch=2, **short)
    assert len({*states[-4:]}) == 4


def test_curves_are_written_in_a_repository_without_a_commit(tmp_path: Path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "-q"], check=True)
    write_curves([{"loss/total": 0.5}], Path("curves"))
    assert Path("curves/plots/metrics/loss/total.tsv").read_text().split()[2:] == ["1", "0.5"]
    assert not Path(".dvc").exists()


def test_the_curves_of_an_earlier_run_stay_in_dvcs_cache(tmp_path: Path):
    cached, out = tmp_path / "cached.png", tmp_path / "curves.png"
    cached.write_bytes(b"earlier")
    out.hardlink_to(cached)
    draw_curves([{"loss/total": 1.0}], out)
    assert cached.read_bytes() == b"earlier" and out.stat().st_size > 1000


@pytest.mark.integration
def test_sparse_clips_may_begin_without_their_object(tmp_path: Path, monkeypatch):
    """The published items are all windows, whoever is seen in them."""

    def late(number: int, length: int, **_: object) -> Clip:
        return draw_clip(number, length, absent={1: set(range(6))})

    monkeypatch.setattr("fixtures.dataset_fixtures.draw_clip", late)
    monkeypatch.delenv("LOSH_TINY", raising=False)  # of another fixture
    source = make_refer_youtube_vos(tmp_path / "late", 2, 1, 0, num_frames=12)
    prepare_dataset(tmp_path, tmp_path / "data", "tiny", "refer_youtube_vos", source)
    describe_train_data(["tiny"], tmp_path / "data/train_data.json", tmp_path / "data")
    changes = {"train__augmentation__clips": "sparse", "train__validation_fraction": 0.0}
    assert run(tmp_path, tmp_path / "data", train__epochs=1, **changes)["loss"]["total"] > 0


@pytest.mark.integration
def test_micro_batches_give_the_same_training(
    tiny_data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    whole = run(tmp_path / "whole", tiny_data, train__epochs=1)
    monkeypatch.setenv("LOSH_CLIPS_PER_DEVICE", "1")
    parts = run(tmp_path / "parts", tiny_data, train__epochs=1)
    assert parts["loss"] == pytest.approx(whole["loss"], rel=1e-3)


def test_a_loss_that_is_not_finite_stops_the_training_and_names_the_clips(
    tiny_data: Path, tmp_path: Path
):
    with one_line_error("not finite", "v_", "train.on_error"):
        run(tmp_path, tiny_data, train__learning_rate=1e18, train__warmup_steps=0, train__epochs=2)
    assert not (tmp_path / "model").exists()


def test_groups_have_their_own_rates_and_a_rate_of_zero_freezes():
    params = tiny_params(train__backbone_learning_rate=1e-5)
    model = build_model(params.model, params.pipeline)
    groups = {group["name"]: group for group in make_optimizer(model, params.train).param_groups}
    assert groups.keys() == {"main", "backbone"} and groups["backbone"]["lr"] == 1e-5
    backbone = {id(parameter) for parameter in model.base.backbone.parameters()}
    assert {id(parameter) for parameter in groups["backbone"]["params"]} == backbone
    assert not any(parameter.requires_grad for parameter in model.base.text_encoder.parameters())


def test_muon_takes_the_wide_linear_layers_that_have_no_rate_of_their_own():
    params = tiny_params(train__muon_learning_rate=0.01, train__text_encoder_learning_rate=1e-5)
    model = build_model(params.model, params.pipeline)
    assert isinstance(make_optimizer(model, params.train), torch.optim.AdamW), "none is wide"
    model.base.wide, model.base.narrow = torch.nn.Linear(64, 64), torch.nn.Linear(64, 63)
    model.base.text_encoder.wide = torch.nn.Linear(64, 64)
    optimizer = make_optimizer(model, params.train)
    muon = optimizer.param_groups[-1]
    assert (muon["name"], muon["lr"]) == ("muon", 0.01)
    assert [id(weight) for weight in muon["params"]] == [id(model.base.wide.weight)]

    weights = [model.base.wide.weight, model.base.wide.bias, model.base.narrow.weight]
    before = [weight.clone() for weight in weights]
    for weight in weights:
        weight.grad = torch.randn_like(weight)
    optimizer.step()
    assert not any(map(torch.equal, before, weights, strict=True))


def test_the_rate_depends_on_step_and_epoch_alone():
    train_params = tiny_params(
        train__epochs=5, train__warmup_steps=10, train__milestones=[2, 4], train__gamma=0.1
    ).train
    assert rate_factor(0, 0, 500, train_params) == pytest.approx(0.1)
    assert rate_factor(9, 0, 500, train_params) == 1.0
    assert rate_factor(100, 1, 500, train_params) == 1.0
    assert rate_factor(100, 2, 500, train_params) == pytest.approx(0.1)
    assert rate_factor(100, 4, 500, train_params) == pytest.approx(0.01)


def test_skipped_steps_are_counted_where_the_parameter_says_so(
    tiny_data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    whole = Criterion.__call__
    calls = []

    def poisoned(self: Criterion, *arguments: object) -> dict:
        losses = whole(self, *arguments)
        calls.append(1)
        return {**losses, "total": losses["total"] * (float("nan") if len(calls) == 2 else 1)}

    monkeypatch.setattr(Criterion, "__call__", poisoned)
    summary = run(tmp_path, tiny_data, train__on_error="skip", train__epochs=1)
    assert summary["skipped_steps"] == 1
    assert all(value.isfinite().all() for value in weights(tmp_path).values())
