"""Model files as each release wrote them give that release's outputs."""

import json

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.releases.record import outputs
from fixtures.tiny_training import ROOT, shipped
from safetensors.torch import load_file, save_file

from losh.core.configuration import check_params
from losh.networks.losh.checkpoint import load_model, model_from, read_model_file, save_model
from losh.networks.losh.files import FORMAT
from losh.train.start_weights import load_start

RELEASES = sorted((ROOT / "tests/fixtures/releases").glob("format_*"))
each_release = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)


def assert_outputs_of(release, model):
    stored = load_file(release / "outputs.safetensors")
    torch.testing.assert_close(outputs(model), stored, atol=1e-4, rtol=1e-4)


def started_from(release, **changes):
    path = release / "model.safetensors"
    config, _ = read_model_file(path)
    sections = {"model": config["model"], config["model"]["base"]: config["pipeline"]}
    raw = shipped(**sections, train__start_from=str(path), train__epochs=1, **changes)
    model = model_from(config)
    load_start(model, check_params(raw))
    return model, config


def test_every_earlier_format_has_a_sample():
    assert {path.name for path in RELEASES} >= {f"format_{n}" for n in range(1, FORMAT)}


@each_release
def test_a_file_gives_its_own_outputs(release):
    assert_outputs_of(release, load_model(release / "model.safetensors", tokenizer=False)[0])


@each_release
def test_a_training_starts_from_them_and_its_file_keeps_them(release, tmp_path):
    save_model(tmp_path / "tuned", *started_from(release))
    model, config = load_model(tmp_path / "tuned", tokenizer=False)
    assert config["format"] == FORMAT
    assert_outputs_of(release, model)


def test_cross_blocks_that_start_afresh_are_the_current_ones():
    model, config = started_from(RELEASES[1], train__start_without=["cross_blocks"])
    assert model.state_dict().keys() == model_from(config).state_dict().keys()


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({"format": FORMAT + 1}, "Upgrade"),
        ({"format": "x"}, "wrong header (format"),
        ([], "not a LoSh"),
    ],
)
def test_an_unknown_format_is_one_line(config, expected, tmp_path):
    save_file({}, tmp_path / "model", {"losh": json.dumps(config)})
    with one_line_error(expected):
        load_model(tmp_path / "model")
