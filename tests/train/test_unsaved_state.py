"""What a training changes outside of the state_dict is resumed, or the resuming is refused."""

import random
from collections import Counter, defaultdict, deque
from enum import Enum
from fractions import Fraction
from functools import partial
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from fixtures.brief_training import run
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.launched_training import stopped_at
from fixtures.tiny_training import BASES, tiny_params
from omegaconf import OmegaConf
from torch import nn

from losh.core.runtime.tensor_files import load_tensors
from losh.networks.losh.contract import RVOSPipeline
from losh.networks.losh.own_encoders import OwnBackbone
from losh.train.criterion import Criterion
from losh.train.trainer import Trainer
from losh.train.training import train
from losh.train.unsaved_state import ChangedAttributes, saved_weights

CPU = torch.device("cpu")
Phase = Enum("Phase", ["WARM", "FULL"])


def watch(model, *saved):
    return ChangedAttributes({"__model__": model}, lambda: (*saved_weights(model), *saved))


def changed_names(watched):
    values, lost = watched.changes()
    assert not lost
    return {".".join(str(part) for part in place if str(part)[:2] != "__") for place in values}


def resumed(build, change, file):
    """Return a changed module, and a new one that got the changes through a file."""
    watched = watch(first := build())
    change(first)
    values, lost = watched.changes()
    torch.save(values, file)
    second = build()
    assert not lost and not watch(second).restore(load_tensors(file), CPU)
    return first, second


def holding(**values):
    vars(module := nn.Module()).update(values)
    return module


def test_what_changes_and_is_not_saved_is_found():
    class Losses:
        of_class = 0

    model = nn.Sequential(nn.BatchNorm1d(2), nn.GRU(2, 2), nn.Linear(2, 2).requires_grad_(False))
    model.register_buffer("lost", torch.zeros(2, dtype=torch.bfloat16), persistent=False)
    model.losses = losses = Losses()
    vars(losses).update(weight=0.5, bank=deque(), mean=None, sums={"a": np.zeros(2)}, same=[1])
    losses.model, losses.kept, losses.norm = model, SimpleNamespace(steps=0), nn.BatchNorm1d(2)
    watched = watch(model, losses.kept)
    for x in (*model.parameters(), *model.buffers(), losses.norm.running_var):
        x.data += 1
    losses.bank.append(torch.ones(3))
    losses.sums["a"][1], losses.weight, losses.mean = 2, 0.6, torch.ones(())
    Losses.of_class = losses.kept.steps = 1
    model.eval()
    of_losses = "of_class", "weight", "bank", "mean", "sums", "norm.running_var"
    expected = {"lost", "2.weight", "2.bias", *(f"losses.{x}" for x in of_losses)}
    assert changed_names(watched) == expected


@pytest.mark.parametrize(
    "value",
    [
        *(3, 0.1, True, "full", None, 2**100, np.float32(0.1), np.zeros((0, 2), np.int16)),
        *(np.arange(6).reshape(2, 3).T, torch.ones(2, dtype=torch.bfloat16), torch.Size([2])),
        *(deque([torch.ones(1)], 3), {(1, 2): [np.ones(1)]}, Counter(a=2), {1}, (1, [2.0])),
    ],
    ids=repr,
)
@pytest.mark.parametrize("name", ["earlier", "new"])
def test_a_value_comes_back_with_its_type(value, name, tmp_path):
    change = partial(lambda x, one: setattr(one, name, x), value)
    _, second = resumed(partial(holding, earlier=0), change, tmp_path / "state.pt")
    assert repr(getattr(second, name)) == repr(value) and type(getattr(second, name)) is type(value)


def test_what_was_changed_in_place_stays_shared_and_what_was_replaced_does_not(tmp_path):
    def build():
        bank, teacher, start = defaultdict(list), nn.Linear(1, 1, False), torch.zeros(1)
        teacher.requires_grad_(False).weight.zero_()
        shadow = {teacher.weight: torch.zeros(1)}
        others = {"views": [teacher.weight.data], "shadow": shadow, "start": start, "mean": start}
        return holding(bank=bank, same=bank, teacher=teacher, **others)

    def change(one):
        one.bank[1, 2].append(3)
        one.teacher.weight.add_(1)
        one.shadow[one.teacher.weight].add_(2)
        one.mean = one.mean + 4

    _, second = resumed(build, change, tmp_path / "state.pt")
    assert second.same is second.bank and second.bank == {(1, 2): [3]} and second.bank[0] == []
    assert second.views[0].data_ptr() == second.teacher.weight.data_ptr() and second.views[0] == 1
    assert second.shadow[second.teacher.weight] == 2 and (second.start, second.mean) == (0, 4)


@pytest.mark.parametrize(
    ("make", "draw"),
    [
        (lambda: random.Random(0), random.Random.random),
        (lambda: np.random.default_rng(0), np.random.Generator.random),
        (lambda: np.random.RandomState(0), np.random.RandomState.rand),
        (lambda: torch.Generator().manual_seed(0), lambda one: torch.rand(1, generator=one)),
    ],
)
def test_a_random_generator_goes_on(make, draw, tmp_path):
    first, second = resumed(lambda: holding(x=make()), lambda one: draw(one.x), tmp_path / "s.pt")
    assert draw(first.x) == draw(second.x)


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
def test_a_counter_behind_a_function_is_found(wrap, tmp_path):
    losses = []

    def build():
        losses.append(nn.Identity())
        losses[-1].calls = 0
        return holding(loss=wrap(losses[-1]))

    resumed(build, lambda _: setattr(losses[0], "calls", 1), tmp_path / "state.pt")
    assert losses[1].calls == 1


def test_a_closures_changed_variable_is_named_since_it_is_not_restored():
    count = 0
    watched = watch(holding(call=lambda: count))
    count = 1
    assert watched.changes() == ({}, {"call.count"})


def test_a_replaced_object_comes_back(tmp_path):
    _, second = resumed(
        lambda: holding(meter=SimpleNamespace(total=0)),
        lambda one: setattr(one, "meter", SimpleNamespace(total=1)),
        tmp_path / "state.pt",
    )
    assert second.meter.total == 1


@pytest.mark.parametrize(
    "value", [[SimpleNamespace(n=1)], nn.Linear(1, 1), Phase.FULL, Fraction(1)]
)
def test_what_cannot_be_restored_is_named_unless_a_validation_alone_made_it(value):
    watched = watch(model := holding(x=Phase.WARM))
    with watched.caching():
        vars(model)["cache"] = SimpleNamespace(n=1)
    vars(model)["x"] = value
    assert {name.partition(".")[0] for name in watched.changes()[1]} == {"x"}


@pytest.mark.filterwarnings("ignore:.*weight_norm")
@torch.no_grad()
def test_derived_weights_and_declared_attributes_do_not_count():
    norms = nn.utils.weight_norm, nn.utils.spectral_norm
    net = nn.Sequential(*(norm(nn.Linear(2, 2)) for norm in norms))
    model = nn.ModuleDict({"backbone": OwnBackbone(net, net[:1], [1]), "net": net})
    model.recomputed_attributes = ("height",)
    watched = watch(model)
    for weight in net.parameters():
        weight.add_(1)
    net(torch.ones(2))
    net[1].height = net[1].calls = 1
    assert changed_names(watched) == {"net.1.calls"}


def test_a_value_that_cannot_be_read_hides_no_other():
    class Unreadable(list):
        def __iter__(self):
            raise RuntimeError

    model = nn.Module()
    model.odd, model.cfg = Unreadable(), OmegaConf.create({"dir": "${now:%Y}", "weight": 1})
    watched = watch(model)
    model.cfg.weight = 2
    assert changed_names(watched) == {"cfg.weight"}


@pytest.mark.integration
def test_tiny_vits_cache_of_a_validation_is_none(tiny_data, tmp_path, capsys):
    changes = {"train__epochs": 2, "train__steps_per_epoch": 1, "train__validation_every": 1}
    params = tiny_params(model__backbone__name="timm/tiny_vit_5m_224", **changes)
    train(params, tmp_path / "model", tmp_path, tiny_data, tmp_path / "scratch")
    assert "no checkpoint holds" not in capsys.readouterr().out


@pytest.mark.integration
def test_counters_of_the_criterion_and_the_trainer_survive_a_stop_and_more_epochs(
    tiny_data, tmp_path, monkeypatch, capsys
):
    def warming(self, *arguments, usual=Criterion.__call__):
        self.calls = getattr(self, "calls", 0) + 1
        losses = usual(self, *arguments)
        return losses | {"total": losses["total"] * self.calls}

    def made(self, *arguments, usual=Trainer.__init__):
        usual(self, *arguments)
        self.factor = 1.0  # as by a subclass

    def slowing(self, loaded, usual=Trainer._step):
        self.factor /= 2
        self.optimizer.param_groups[0]["lr"] *= self.factor
        return usual(self, loaded)

    monkeypatch.setattr(Criterion, "__call__", warming)
    monkeypatch.setattr(Trainer, "__init__", made)
    monkeypatch.setattr(Trainer, "_step", slowing)
    with stopped_at(1):
        run(tmp_path, tiny_data, epochs=2)
    assert run(tmp_path, tiny_data, epochs=2)[1] == [2] and run(tmp_path, tiny_data)[1] == [3]
    run(whole := tmp_path / "whole", tiny_data)
    ours, theirs = (load_tensors(out / "model/model.safetensors") for out in (tmp_path, whole))
    torch.testing.assert_close(ours, theirs, atol=0, rtol=0)
    assert "warning" not in capsys.readouterr().out


@pytest.mark.integration
def test_a_lost_object_is_named_once_stops_a_resuming_and_starts_over_for_more_epochs(
    tiny_data, tmp_path, monkeypatch, capsys
):
    def remembering(self, loaded, usual=Trainer._step):
        self.criterion.last = SimpleNamespace(step=1)
        return usual(self, loaded)

    monkeypatch.setattr(Trainer, "_step", remembering)
    with stopped_at(2):
        run(tmp_path, tiny_data)
    assert (printed := capsys.readouterr().out).count(
        "criterion.last"
    ) == 1 and "saved_too" in printed
    with one_line_error("lacks criterion.last.step", "recomputed_attributes"):
        run(tmp_path, tiny_data)
    assert run(tmp_path, tiny_data, epochs=4)[1] == [1, 2, 3, 4]
    assert "because its checkpoint lacks criterion.last" in capsys.readouterr().out
    monkeypatch.setattr(RVOSPipeline, "recomputed_attributes", ("last",))
    assert run(tmp_path, tiny_data)[1] == [3]


@pytest.mark.integration
@pytest.mark.parametrize("base", [*BASES, "light"])
def test_our_bases_have_none_and_freeze_nothing_random(base, tiny_data, tmp_path, capsys):
    changes = {"model__base": base, "train__augmentation__short_sides": [40, 48, 56]}
    if base == "light":
        changes = save_frozen_encoders(tmp_path) | {"train__cache_features": False}
    params = tiny_params(**changes | {"train__epochs": 1, "train__steps_per_epoch": 2})
    summary = train(params, tmp_path / "model", tmp_path, tiny_data, tmp_path / "scratch")
    assert summary["validation"]
    assert not load_tensors(next(tmp_path.glob("scratch/train/*/state.pt")))["attributes"]
    assert "warning" not in capsys.readouterr().out
