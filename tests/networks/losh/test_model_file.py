"""Building a model, and our model file: whole, deterministic, refused with reasons."""

import shutil
from pathlib import Path

import pytest
import torch
from fixtures.repository import WHOLE_PARAMS
from fixtures.small_models import (
    MODEL,
    MTTR,
    TEXT_CONFIG,
    random_targets,
    run,
    small_model,
)
from safetensors import safe_open
from safetensors.torch import load_file, save_file

from losh.core.configuration import load_params
from losh.errors import UserError
from losh.networks.losh.checkpoint import (
    build_model,
    load_model,
    pipeline_class,
    read_model_file,
    save_model,
)
from losh.train.criterion import Criterion

CONFIG = {"model": MODEL, "pipeline": MTTR, "window": 4, "classes": ["a"]}


def test_the_shipped_parameters_build() -> None:
    params = load_params(WHOLE_PARAMS)
    fresh = params.model.backbone.model_copy(update={"checkpoint": None})
    section = params.model.model_copy(update={"backbone": fresh})
    encoder = pipeline_class(section.base).make_text_encoder(section, TEXT_CONFIG)
    model = build_model(section, params.pipeline, encoder)
    output = run(model.eval())
    criterion = Criterion(model.base, params.train.losses, params.train.consistency)
    losses = criterion(output, random_targets((2, 1)))
    assert len(output.long) == params.pipeline.decoder_layers and torch.isfinite(losses["total"])


def test_round_trip_needs_nothing_else(tmp_path: Path) -> None:
    model = small_model(seed=3)
    save_model(tmp_path / "m.safetensors", model, CONFIG)
    again, config = load_model(tmp_path / "m.safetensors", tokenizer=False)
    assert not again.training
    assert {key: config[key] for key in CONFIG} == CONFIG
    assert torch.equal(run(model).long[-1].masks, run(again).long[-1].masks)
    assert any(p.requires_grad for p in again.base.backbone.parameters())


def test_same_model_same_bytes(tmp_path: Path) -> None:
    for name in "ab":
        save_model(tmp_path / name, small_model(seed=3), CONFIG)
    save_model(tmp_path / "c", load_model(tmp_path / "a", tokenizer=False)[0], CONFIG)
    first = (tmp_path / "a").read_bytes()
    assert all((tmp_path / name).read_bytes() == first for name in "bc")


def test_the_backbones_first_checkpoint_is_not_needed(tmp_path: Path) -> None:
    model = {**MODEL, "backbone": {**MODEL["backbone"], "checkpoint": "/gone/kinetics.pth"}}
    save_model(tmp_path / "m", small_model(), {"model": model, "pipeline": MTTR})
    _, config = load_model(tmp_path / "m", tokenizer=False)
    assert config["model"]["backbone"]["checkpoint"] == "/gone/kinetics.pth"


@pytest.mark.parametrize("name", ["text", "plain", "bad", "absent"])
def test_files_that_are_not_ours(tmp_path: Path, name: str) -> None:
    (tmp_path / "text").write_text("hello")
    save_file({"a": torch.zeros(2)}, tmp_path / "plain")
    save_file({"a": torch.zeros(2)}, tmp_path / "bad", {"losh": '{"model": {"base": "mttr"}}'})
    with pytest.raises(UserError, match=name):
        load_model(tmp_path / name)


def test_weights_that_do_not_fit_are_named(tmp_path: Path) -> None:
    save_model(tmp_path / "m", small_model(), CONFIG)
    with safe_open(tmp_path / "m", "pt") as file:
        metadata = file.metadata()
    state = load_file(tmp_path / "m")
    del state["base.queries.weight"]
    state["base.reference_head.bias"] = torch.zeros(5)
    save_file(state, tmp_path / "m", metadata)
    with pytest.raises(UserError, match=r"base\.queries\.weight; base\.reference_head\.bias"):
        load_model(tmp_path / "m", tokenizer=False)


def test_a_missing_tokenizer_is_named(tmp_path: Path) -> None:
    config = {**CONFIG, "model": {**MODEL, "text_encoder": str(tmp_path / "gone")}}
    save_model(tmp_path / "m", small_model(), config)
    with pytest.raises(UserError, match=r"text_encoder: .*gone"):
        load_model(tmp_path / "m")


def test_a_copy_over_the_file_changes_no_loaded_weight(tmp_path: Path) -> None:
    for seed, name in enumerate("ab"):
        save_model(tmp_path / name, small_model(seed), CONFIG)
    loaded, _ = load_model(tmp_path / "a", tokenizer=False)
    _, read = read_model_file(tmp_path / "a")
    shutil.copyfile(tmp_path / "b", tmp_path / "a")
    for weights in (loaded.state_dict(), read):
        torch.testing.assert_close(weights, small_model(0).state_dict())


def test_a_file_that_is_replaced_while_it_loads_is_refused(tmp_path: Path, monkeypatch) -> None:
    for seed, name in enumerate("ab"):
        save_model(tmp_path / name, small_model(seed), CONFIG | {"window": 1 + seed})
    monkeypatch.setattr(
        "losh.networks.losh.checkpoint.match_cross_blocks",
        lambda *_: shutil.copyfile(tmp_path / "b", tmp_path / "a"),
    )
    with pytest.raises(UserError, match="replaced"):
        load_model(tmp_path / "a", tokenizer=False)
