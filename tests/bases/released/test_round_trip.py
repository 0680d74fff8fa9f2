"""An export comes back as the same network, or is refused with the option's name."""

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.parity_samwise import checkpoint
from fixtures.small_models import small_released

from losh.bases.released.convert import (
    export_checkpoint,
    export_released,
    import_checkpoint,
    import_released,
)
from losh.bases.released.formats import FORMATS
from losh.core.dotted import with_values
from losh.networks.losh.checkpoint import load_model, model_from, save_model

TEXT = "text_encoder_config"


def published(base):
    """Return the configuration of a small model with the published options."""
    if base == "samwise":
        return import_released({"model": checkpoint("video")})[1]
    return import_released(export_released(small_released(base), FORMATS[base]))[1]


def saved(config, path):
    model = model_from(config)
    if head := getattr(model.base, "correction_head", None):
        head.is_trained.fill_(True)
    save_model(path, model, config, probe=False)
    return path


@pytest.mark.parametrize(
    ("base", "changes", "named"),
    [
        *((x, {"pipeline.num_heads": 2}, [f"{x}.num_heads is 2"]) for x in [*FORMATS][:3]),
        ("sgmg", {"pipeline.points": 2}, ["sgmg.points"]),
        ("mttr", {"model.backbone.window_size": [4, 3, 5]}, ["model.backbone.window_size"]),
        ("mttr", {f"{TEXT}.hidden_act": "relu"}, ["model.text_encoder.hidden_act"]),
        ("sgmg", {f"{TEXT}.model_type": "bert"}, ["model.text_encoder.model_type"]),
        ("sgmg", {f"{TEXT}.num_attention_heads": 2}, ["text_encoder.num_attention_heads"]),
        pytest.param(
            "samwise",
            {
                f"pipeline.{k}": x
                for k, x in dict(side=128, chunk=2, num_heads=4, hsa_windows=None).items()
            },
            ["samwise.side", "samwise.chunk", "samwise.num_heads", "samwise.correction_head"],
            marks=pytest.mark.integration,
        ),
    ],
)
def test_an_option_that_would_be_lost_is_named(base, changes, named, tmp_path):
    ours = saved(with_values(published(base), changes), tmp_path / "model.safetensors")
    with one_line_error(*named):
        export_checkpoint(ours, tmp_path / "out.pth")
    assert [*tmp_path.iterdir()] == [ours]


@pytest.mark.parametrize(
    "base", [*[*FORMATS][:3], pytest.param("samwise", marks=pytest.mark.integration)]
)
def test_all_else_comes_back(base, tmp_path, capsys):
    streams = not FORMATS[base].short_stream
    changes = {"pipeline.dropout": 0.3, "model.short_stream": streams, "window": 3}
    ours = saved(with_values(published(base), changes), tmp_path / "model.safetensors")
    export_checkpoint(ours, tmp_path / "out.pth")
    assert "--window 3" in capsys.readouterr().out
    import_checkpoint(tmp_path / "out.pth", back := tmp_path / "back.safetensors")
    (one, _), (other, config) = (load_model(x, tokenizer=False) for x in (ours, back))
    assert other.short_stream == streams
    ids = torch.arange(3, 9)[None]
    words = (x.text_encoder(ids, torch.ones_like(ids)).words for x in (one, other))
    torch.testing.assert_close(*words)
    if base != "samwise":
        assert config[TEXT]["num_attention_heads"] == 4  # the embedded encoder's
