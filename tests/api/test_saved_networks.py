"""A network that a plain loop saves can be loaded, and fine-tuned under other parameters."""

import copy

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import tiny_params
from safetensors.torch import load_file

import losh
from losh.commands.push_model import push_model
from losh.errors import UserError
from losh.networks.losh.checkpoint import save_model


@pytest.fixture
def network():
    return losh.build_network(tiny_params(model__base="sgmg"))


@pytest.fixture
def file(tmp_path):
    return tmp_path / "model.safetensors"


def with_wrapped_layers(network):
    network.base.refiner = torch.compile(torch.nn.DataParallel(network.base.refiner))
    return network


@pytest.mark.parametrize(
    "wrap",
    [
        torch.compile,
        torch.nn.DataParallel,
        torch.optim.swa_utils.AveragedModel,
        with_wrapped_layers,
    ],
)
def test_a_wrapped_network_gives_the_same_file(wrap, network, file):
    losh.save_network(network, file)
    expected = file.read_bytes()
    losh.save_network(wrap(network), file)
    assert file.read_bytes() == expected


def test_earlier_files_of_compiled_and_halved_networks_open(network, file):
    save_model(file, torch.compile(network.half()), network.config)  # as 0.11.0 did
    assert all(name.startswith("_orig_mod.") for name in load_file(file))
    for params in (None, tiny_params(model__base="sgmg")):
        loaded = losh.load_network(file, params)
        torch.testing.assert_close(loaded.state_dict(), network.float().state_dict())


def test_added_layers_are_reported_and_no_weights_are_lost(network, file):
    losh.save_network(network, file)
    before, kept = file.read_bytes(), file.with_name("model.unfit.safetensors")
    network.head = torch.nn.Sequential(*(torch.nn.Linear(2, 2) for _ in range(50)))
    with one_line_error("surplus head.0.weight", "94 more", str(kept)):
        losh.save_network(network, file)
    assert file.read_bytes() == before
    torch.testing.assert_close(load_file(kept), network.state_dict())
    with pytest.raises(UserError, match="94 more"):
        push_model("a/b", kept, "mit", file.with_name("dry"))


def test_a_loaded_network_is_fine_tuned_under_the_given_parameters(network, tmp_path):
    losh.save_network(network, file := tmp_path / "z.pt")
    changes = {"train__short_side": 64, "sgmg.losses.dice": 50, "train__backbone_frozen_stages": 1}
    params = tiny_params(model__base="sgmg", train__text_encoder_learning_rate=1e-4, **changes)
    with one_line_error("sgmg.losses.dice is 50", "load_network(path, params)"):
        losh.build_criterion(params, losh.load_network(file))
    with one_line_error("train.short_side is 64", "load_network(path, params)"):
        losh.ClipMaker(params, losh.load_network(file))
    tuned = losh.load_network(file, params)
    torch.testing.assert_close(tuned.state_dict(), network.state_dict())
    frozen, of_a_new_one = (
        {name for name, x in one.named_parameters() if not x.requires_grad}
        for one in (tuned, losh.build_network(params))
    )
    # The new network's first stage has no pretrained weights, so it trains.
    assert frozen > of_a_new_one and all("backbone" in name for name in frozen - of_a_new_one)
    assert losh.build_criterion(params, tuned).objective.params.dice == 50
    losh.save_network(tuned, file)
    assert losh.load_network(file).config["short_side"] == 64


def test_a_criterion_trains_the_network_that_made_the_output(network, tiny_data):
    params, student = tiny_params(model__base="sgmg"), copy.deepcopy(network)
    dataset = losh.TrainingClips(params, network, tiny_data)
    batch = dataset.collate([dataset[0]])
    losh.build_criterion(params, network)(student(*batch[:3]), *batch[3:])["total"].backward()
    assert all(x.grad is None for x in network.parameters())
    assert all(x.grad is not None for x in student.base.refiner.parameters())
