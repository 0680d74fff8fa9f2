"""A model file's header has the bounds of params.yaml, and builds no more than its weights fill."""

import json

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.tiny_training import BASES, tiny_params
from safetensors.torch import load_file, save_file

import losh
from losh.core.dotted import with_values
from losh.core.params.start import EMBEDDED_START
from losh.networks.losh import files, header
from losh.networks.losh.checkpoint import load_model
from losh.video_tool.chooser.files import load_chooser

GIANT = {"pipeline.d_model": 8192, "pipeline.ffn_dim": 65536, "pipeline.encoder_layers": 64}


@pytest.fixture
def edited(tmp_path):
    def write(changes, source=EMBEDDED_START):
        text = json.dumps(with_values(header.config_of(source), changes))
        save_file(load_file(source), path := tmp_path / "m.safetensors", {"losh": text})
        return path

    return write


@pytest.fixture(autouse=True)
def little_memory():
    """Fail before a weight of a giant network is filled, where the code would not refuse it."""

    def look(module, name, weight):
        if weight is not None and not weight.is_meta and weight.numel() > 10**8:
            raise MemoryError

    with torch.nn.modules.module.register_module_parameter_registration_hook(look):
        yield


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("short_side", 10**5),
        ("long_side", 10**6),
        ("window", 10**6),
        ("window", "8"),
        ("resize_filter", "best"),
        ("scales", [[48, 64, 1000.0]]),
        ("origins", []),
        ("model.backbone.motion_channels", 10**9),
        ("text_encoder_config.num_labels", 10**6),
        ("text_encoder_config.num_hidden_layers", 10**5),
    ],
)
def test_a_value_out_of_bounds_is_named(key, value, edited):
    with one_line_error("m.safetensors", key):
        load_model(edited({key: value}))


@pytest.mark.parametrize(
    "changes",
    [
        GIANT,
        {"text_encoder_config.vocab_size": 10**10},
        {"model.backbone.embed_dim": 4096},
    ],
)
def test_a_network_far_beyond_the_weights_is_refused(changes, edited):
    with one_line_error("m.safetensors", "holds only"):
        load_model(edited(changes))


@pytest.mark.integration
@pytest.mark.parametrize("kind", [*BASES, "timm", "light"])
def test_each_network_can_be_counted_without_memory(kind, edited, tmp_path, monkeypatch):
    changes = {"model__base": kind} if kind in BASES else {"model.backbone.name": "timm/resnet10t"}
    if kind == "light":
        changes = save_frozen_encoders(tmp_path) | {"train__cache_features": False}
    network = losh.build_network(tiny_params(**changes))
    losh.save_network(network, file := tmp_path / "whole.safetensors")
    with one_line_error("m.safetensors", "holds only"):
        load_model(edited(GIANT, file))
    monkeypatch.setattr(files, "_SPARE_WEIGHTS", 0)  # timm builds layers that it then drops
    torch.testing.assert_close(load_model(file)[0].state_dict(), network.state_dict())


def test_a_chooser_is_counted_too(edited):
    (source,) = EMBEDDED_START.parents[1].glob("video_tool/**/*.safetensors")
    with one_line_error("m.safetensors", "holds only"):
        load_chooser(edited(GIANT | {"pipeline.num_heads": 8}, source))


@pytest.mark.parametrize(
    ("text", "words"),
    [("[" * 10**5 + "]" * 10**5, "100 levels"), (f"[{'0,' * 10**7}0]", "10,000,000 values")],
    ids=["deep", "long"],
)
def test_a_header_has_limits_of_nesting_and_size(text, words, tmp_path):
    save_file({}, path := tmp_path / "m.safetensors", {"losh": f'{{"model": {text}}}'})
    assert header.config_of(path) == {}
    with one_line_error("m.safetensors", words):
        load_model(path)


def test_a_header_beyond_the_formats_own_limit_names_it(tmp_path):
    with (path := tmp_path / "m.safetensors").open("wb") as file:
        file.write((10**9).to_bytes(8, "little") + b"{")
        file.truncate(10**9 + 8)
    with one_line_error("m.safetensors", "100 MB"):
        load_model(path)
