"""`train.backbone_frozen_stages` freezes pretrained stages, and leaves random ones to train."""

import pytest
from fixtures.tiny_training import tiny_params

import losh
from losh.core.params.no_effect import unread_keys


def trained_stages(network):
    stages = network.base.backbone.stage_modules()
    return [[x.requires_grad for layer in one for x in layer.parameters()] for one in stages]


@pytest.mark.parametrize(("checkpoint", "is_trained"), [("embedded", False), (None, True)])
def test_the_defaults_first_stage_is_frozen_only_with_its_weights(checkpoint, is_trained, capsys):
    overrides = {"model.backbone.checkpoint": checkpoint}
    network = losh.build_network(losh.load_params(recipe="moving_shapes_losh", overrides=overrides))
    assert {*trained_stages(network)[0]} == {is_trained}
    assert "warning" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("checkpoint", "start", "has_effect"),
    [(None, None, False), ("embedded", None, True), (None, "embedded", True)],
)
def test_without_any_weights_the_key_is_said_to_have_no_effect(checkpoint, start, has_effect):
    overrides = {"model.backbone.checkpoint": checkpoint, "train.start_from": start}
    values = losh.load_params(recipe="moving_shapes_losh", overrides=overrides).by_section()
    assert ("train.backbone_frozen_stages" not in unread_keys(values)) == has_effect


def test_of_two_stages_the_one_that_the_start_gives_is_frozen(tmp_path):
    losh.save_network(losh.build_network(tiny_params()), file := tmp_path / "start.safetensors")
    params = tiny_params(
        train__start_from=str(file),
        train__start_without=["base.backbone.layers.1", "base.backbone.downsamples.0"],
        train__backbone_frozen_stages=2,
        train__consistency__levels=[2],
    )
    assert [{*one} for one in trained_stages(losh.build_network(params))] == [
        *({False}, {True}, {True})
    ]
