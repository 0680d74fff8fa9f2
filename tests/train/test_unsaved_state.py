"""State that no checkpoint holds is named, and no longer training builds on its loss."""

from collections import deque
from functools import partial
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.launched_training import stopped_at
from fixtures.tiny_training import BASES, tiny_params
from omegaconf import OmegaConf
from test_continuation import run
from torch import nn

from losh.networks.losh.own_encoders import OwnBackbone
from losh.train.criterion import Criterion
from losh.train.training import train
from losh.train.unsaved_state import unsaved_values


def test_what_changes_and_is_not_saved_is_found():
    class Losses:
        of_class = 0

    model = nn.Sequential(nn.BatchNorm1d(2), nn.GRU(2, 2), nn.Linear(2, 2).requires_grad_(False))
    model.register_buffer("lost", torch.zeros(2, dtype=torch.bfloat16), persistent=False)
    step = nn.ModuleDict({"model": model})
    step.losses = losses = Losses()
    vars(losses).update(weight=0.5, bank=deque(), mean=None, sums={"a": np.zeros(2)}, same=[1])
    losses.model, losses.kept, losses.norm = model, SimpleNamespace(steps=0), nn.BatchNorm1d(2)
    before = unsaved_values(model, step, [losses.kept])
    for x in (*model.parameters(), *model.buffers(), losses.norm.running_var):
        x.data += 1
    losses.bank.append(torch.ones(3))
    losses.sums["a"][1], losses.weight, losses.mean, losses.same = 2, 0.6, torch.ones(()), [1]
    Losses.of_class = losses.kept.steps = 1
    changed = dict(unsaved_values(model.eval(), step, [losses.kept]).items() - before.items())
    of_losses = "of_class", "weight", "bank", "mean", "sums", "norm.running_var"
    assert changed.keys() == {"lost", "2.weight", "2.bias", *(f"losses.{x}" for x in of_losses)}


@pytest.mark.parametrize(
    "wrap",
    [
        lambda loss: loss.forward,
        lambda loss: lambda x: loss(x[0]),
        lambda loss: lambda x, loss=loss: loss(x[0]),
        partial,
        lambda loss: partial(map, loss),
        lambda loss: partial(min, key=loss),
    ],
)
def test_a_counter_behind_a_function_is_found(wrap):
    loss, step = nn.Identity(), nn.Module()
    loss.calls, step.loss = 0, wrap(loss)
    before = unsaved_values(nn.Module(), step, [])
    loss.calls += 1
    ((name, _),) = unsaved_values(nn.Module(), step, []).items() - before.items()
    assert name.endswith(".calls")


@pytest.mark.filterwarnings("ignore:.*weight_norm")
@torch.no_grad()
def test_derived_weights_and_declared_attributes_do_not_count():
    norms = nn.utils.weight_norm, nn.utils.spectral_norm
    net = nn.Sequential(*(norm(nn.Linear(2, 2)) for norm in norms))
    model = nn.ModuleDict({"backbone": OwnBackbone(net, net[:1], [1]), "net": net})
    model.recomputed_attributes = ("height",)
    before = unsaved_values(model, model, [])
    for weight in net.parameters():
        weight.add_(1)
    net(torch.ones(2))
    net[1].height = net[1].calls = 1
    assert dict(unsaved_values(model, model, []).items() - before.items()).keys() == {"net.1.calls"}


def test_a_value_that_cannot_be_read_hides_no_other():
    class Unreadable(list):
        def __iter__(self):
            raise RuntimeError

    model = nn.Module()
    model.odd, model.cfg = Unreadable(), OmegaConf.create({"dir": "${now:%Y}", "weight": 1})
    before = unsaved_values(model, model, [])
    model.cfg.weight = 2
    assert dict(unsaved_values(model, model, []).items() - before.items()).keys() == {"cfg"}


@pytest.mark.integration
def test_tiny_vits_cache_of_a_validation_is_none(tiny_data, tmp_path, capsys):
    changes = {"train__epochs": 2, "train__steps_per_epoch": 1, "train__validation_every": 1}
    params = tiny_params(model__backbone__name="timm/tiny_vit_5m_224", **changes)
    train(params, tmp_path / "model", tmp_path, tiny_data, tmp_path / "scratch")
    assert "no checkpoint holds" not in capsys.readouterr().out


@pytest.mark.integration
def test_it_is_named_once_resumes_with_a_warning_and_starts_over_for_more_epochs(
    tiny_data, tmp_path, monkeypatch, capsys
):
    def counting(self, *arguments, usual=Criterion.clip_losses):
        self.calls = getattr(self, "calls", 0) + 1
        return usual(self, *arguments)

    monkeypatch.setattr(Criterion, "clip_losses", counting)
    with stopped_at(2):
        run(tmp_path, tiny_data)
    assert (said := capsys.readouterr().out).count("criterion.calls") == 1 and "saved_too" in said
    assert run(tmp_path, tiny_data)[1] == [3]
    assert "warning: the checkpoint lacks criterion.calls" in capsys.readouterr().out
    assert run(tmp_path, tiny_data, epochs=4)[1] == [1, 2, 3, 4]
    assert "because its checkpoint lacks criterion.calls" in capsys.readouterr().out


@pytest.mark.integration
@pytest.mark.parametrize("base", [*BASES, "light"])
def test_our_bases_have_none_and_freeze_nothing_random(base, tiny_data, tmp_path, capsys):
    changes = {"model__base": base, "train__augmentation__short_sides": [40, 48, 56]}
    if base == "light":
        changes = save_frozen_encoders(tmp_path) | {"train__cache_features": False}
    params = tiny_params(**changes | {"train__epochs": 1, "train__steps_per_epoch": 2})
    summary = train(params, tmp_path / "model", tmp_path, tiny_data, tmp_path / "scratch")
    assert summary["validation"]
    assert "warning" not in capsys.readouterr().out
