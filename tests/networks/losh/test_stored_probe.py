"""A model file notices code that computes something else, and stops no right work."""

import json
import random
import shutil
from importlib import import_module

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.parity_samwise import imported
from fixtures.tiny_training import ROOT, tiny_params, tiny_raw
from safetensors.torch import load_file, save_file

import losh
from losh import bases
from losh.bases.samwise import memory
from losh.core.configuration import check_params
from losh.core.params.start import EMBEDDED_RECIPES, Start
from losh.networks.backbones.video_swin import WindowAttention
from losh.networks.losh.checkpoint import load_model, save_model
from losh.networks.losh.header import METADATA, PROBE, config_of
from losh.networks.losh.probe import EMBEDDED, deviation
from losh.networks.pretrained.frozen.weights import Weights
from losh.nn import ResidualAttention

REFUSAL = "model.safetensors", "losh score", "train.start_from"


@pytest.fixture
def file(tmp_path):
    return tmp_path / "model.safetensors"


@pytest.fixture
def own_base(monkeypatch):
    """Return the example's adapter, and parameters for it."""
    monkeypatch.setattr(bases, "__path__", [*bases.__path__, str(ROOT / "examples")])
    changes = {"model__base": "own_base", "train__consistency__levels": [1]}
    raw = tiny_raw({"tiny": {"kind": "a2d_sentences"}}, **changes)
    section = {"d_model": 8, "num_heads": 2, "encoder_layers": 1, "num_queries": 3}
    return import_module("losh.bases.own_base.network"), check_params(raw | {"own_base": section})


def saved(file, params=None):
    torch.manual_seed(0)
    network = losh.build_network(params or tiny_params())
    for weight in network.parameters():  # initial zeros would hide layers
        weight.data.add_(0.02 * torch.randn_like(weight))
    losh.save_network(network, file)
    return network


def edit(monkeypatch, change=torch.tanh):
    """Let the cross-attention's result go through a function."""
    usual = ResidualAttention.forward
    monkeypatch.setattr(ResidualAttention, "forward", lambda *x: change(usual(*x)))


def is_compared(file):
    """Load for inference; return whether there was an output to compare."""
    load_model(file, same_code=True)
    return PROBE in config_of(file)


@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg", "light", "dense", "own_base"])
def test_an_edited_network_is_refused_for_inference(base, file, own_base, monkeypatch):
    changes = {"model__base": base}
    if base in ("light", "dense"):
        changes = save_frozen_encoders(file.parent)
    if base == "dense":
        changes |= {"light__head": "dense", "model__backbone__aligned": None}
    monkeypatch.setattr(Weights, "load", lambda *_: pytest.fail("a frozen encoder is loaded"))
    saved(file, own_base[1] if base == "own_base" else tiny_params(**changes))
    assert is_compared(file)
    edit(monkeypatch)
    with one_line_error(*REFUSAL):
        losh.load(file, device="cpu")


def unshift(monkeypatch, axis):
    """Let Video-Swin's windows stay in place along one axis."""
    usual = WindowAttention.__init__

    def build(self, channels, heads, window, shift):
        usual(self, channels, heads, window, tuple(n * (i != axis) for i, n in enumerate(shift)))

    monkeypatch.setattr(WindowAttention, "__init__", build)


@pytest.mark.parametrize("axis", range(3))
@pytest.mark.parametrize("is_start", [False, True])
def test_a_shift_of_the_defaults_windows_is_noticed(axis, is_start, file, monkeypatch):
    shutil.copyfile(Start([*EMBEDDED_RECIPES][axis % 2]).file, file)
    if not is_start:
        model, config = load_model(file)
        model.base.queries.weight.data.mul_(1.1)
        save_model(file, model, config)
    load_model(file, same_code=True)
    unshift(monkeypatch, axis)
    with one_line_error(*REFUSAL):
        load_model(file, same_code=True)


@pytest.mark.integration
def test_samwises_memory_is_probed_over_chunks(file, monkeypatch):
    save_model(file, *imported("video"))
    assert is_compared(file)
    monkeypatch.setattr(memory, "POINTERS", 8)  # one chunk reads seven
    with one_line_error(*REFUSAL):
        load_model(file, same_code=True)


def test_a_record_without_the_video_is_compared(file, monkeypatch):
    saved(file)
    config = config_of(file)
    del config[PROBE]["video"]
    save_file(load_file(file), file, {METADATA: json.dumps(config)})
    assert is_compared(file)
    edit(monkeypatch)
    with one_line_error(*REFUSAL):
        load_model(file, same_code=True)


def test_other_rounding_passes(file, monkeypatch):
    saved(file)
    edit(monkeypatch, lambda x: (x + 10) - 10)
    assert is_compared(file)


def test_fine_tuning_adapts_a_file_to_the_edit(file, monkeypatch):
    saved(file)
    edit(monkeypatch)
    for params in (None, tiny_params()):
        losh.save_network(losh.load_network(file, params), tuned := file.with_stem("tuned"))
        assert is_compared(tuned)


def test_edited_weights_under_the_same_header_pass(file):
    saved(file)
    weights = {name: 0.8 * x for name, x in load_file(file).items()}
    save_file(weights, file, {METADATA: json.dumps(config_of(file))})
    assert is_compared(file)


def test_half_precision_hooks_and_patches_of_a_loop_pass(file):
    network = saved(file).bfloat16()
    network.base.backbone.register_forward_hook(lambda *_: pytest.fail("a hook runs"))
    network.cross_blocks[0].forward = lambda x, tokens: -x
    losh.save_network(network, file)
    assert is_compared(file)


@pytest.mark.parametrize("kind", ["random", "with a state", "not a number", "of one size"])
def test_a_network_without_a_fixed_output_is_saved_without_one(kind, file, monkeypatch):
    calls = iter(range(99))
    changes = {
        "random": lambda x: x + torch.randn_like(x),
        "with a state": lambda x: x * (1 + next(calls)),
        "not a number": lambda x: x * torch.nan,
        "of one size": lambda x: x.view(7, 7, 7),
    }
    edit(monkeypatch, changes[kind])
    saved(file)
    assert not is_compared(file)


def test_an_own_base_is_loaded_without_a_pass_through_it(file, own_base, monkeypatch):
    adapter, params = own_base
    seen, usual = [], adapter.Pipeline.fuse
    monkeypatch.setattr(adapter.Pipeline, "fuse", lambda b, *x: seen.append(b) or usual(b, *x))
    network = saved(file, params)
    loaded, _ = load_model(file, same_code=True)
    assert len(seen) == 6 and network.base not in seen and loaded.base not in seen


def test_saving_neither_reads_nor_changes_a_loops_settings(file):
    def state():
        draws = torch.get_rng_state().tolist(), random.getstate(), np.random.get_state()[1].tolist()
        modes = [one.training for one in network.modules()]
        return draws, modes, torch.get_num_threads(), torch.backends.mkldnn.enabled

    network, threads = saved(file, tiny_params(model__base="sgmg")), torch.get_num_threads()
    expected = file.read_bytes()
    torch.rand(1), random.random(), np.random.rand()  # or the last save could have left this state
    torch.set_num_threads(threads + 2)
    try:
        before = state()
        with torch.autocast("cpu", torch.bfloat16):
            losh.save_network(network, file)
        assert state() == before
    finally:
        torch.set_num_threads(threads)
    assert file.read_bytes() == expected


def test_the_input_is_that_of_stored_files(file):
    save_model(file, *load_model(Start("embedded_three_colours").file))
    found = [values[:3] for values in config_of(file)[PROBE]["outputs"]]
    stored = [[-1.77883, -1.707007, -1.362384], [-66.967606, -33.827206, -9.833261]]
    assert deviation(stored, found) < 1e-4


@pytest.mark.parametrize("name", EMBEDDED_RECIPES)
def test_a_starts_record_is_what_saving_it_gives(name, file):
    """A new start's entry is the `probe` of such a copy."""
    save_model(file, *load_model(Start(name).file))
    found, stored = config_of(file)[PROBE], json.loads(EMBEDDED.read_text())[name]
    assert found["weights"] == stored["weights"]
    assert deviation(stored["video"]["outputs"], found["video"]["outputs"]) < 1e-4
