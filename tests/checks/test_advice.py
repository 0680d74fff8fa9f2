"""What the stage check says of a changed default. tests/sweep runs its advice to the report."""

import json
import shlex
import subprocess
from pathlib import Path

import pytest
from dvc.utils.hydra import apply_overrides
from fixtures.repository import default_params
from fixtures.tiny_training import tiny_params

from losh.checks import building
from losh.checks.advice import advising
from losh.checks.check import check_inputs, require_runnable
from losh.core.configuration import load_params, parse_yaml, read_yaml
from losh.core.dotted import as_options, with_values
from losh.core.params.risks import risk_notes
from losh.errors import UserError
from losh.networks.losh.checkpoint import build_model, save_model
from losh.networks.losh.text_encoder import EMBEDDED
from losh.train.building import model_config


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("params.yaml").write_text(default_params())
    commit = "git -c user.name=t -c user.email=t@example.invalid commit -qm Start"
    subprocess.run(f"git init -q && git add -A && {commit}", shell=True, check=True)

    def run(changes):
        Path("params.yaml").write_text(
            json.dumps(with_values(parse_yaml(default_params()), changes))
        )
        with advising(require_runnable):
            check_inputs(load_params())
        return capsys.readouterr().out

    return run


@pytest.mark.parametrize(
    ("changes", "advice"),
    [
        ({"sgmg.encoder_layers": 1}, {"model.cross_attention_blocks": 1}),
        ({"model.cross_attention_blocks": 3}, {"sgmg.encoder_layers": 3}),
        (
            {"model.backbone.embed_dim": 16, "train.augmentation.clips": "sparse"},
            {
                "frames.keep": "all",
                "model.backbone.checkpoint": None,
                "train.augmentation.reach": 1,
            },
        ),
        (
            {"train.flip": 2, "sgmg.encoder_layers": 1},
            {"train.flip": 0.5, "model.cross_attention_blocks": 1},
        ),
    ],
)
def test_one_refusal_has_all_that_is_needed_and_keeps_what_can_run(changes, advice, check):
    with pytest.raises(UserError) as refusal:
        check(changes)
    assert f"`{as_options(advice)}`" in str(refusal.value) and not Path("data").exists()


def test_a_fault_of_the_machine_gets_no_advice_on_parameters(check, monkeypatch):
    monkeypatch.setenv("LOSH_PROCESSES", "0")
    with pytest.raises(UserError, match="LOSH_PROCESSES") as refusal:
        check({"train.warmup_steps": 0})
    assert "-S" not in str(refusal.value)


def test_it_warns_of_a_destructive_rate_and_of_frozen_random_weights(check):
    assert "warning" not in check({})
    changes = {"model.text_encoder": str(EMBEDDED), "train.text_encoder_learning_rate": 5e-4}
    changes |= {"model.backbone.checkpoint": None, "train.backbone_learning_rate": 0.0}
    said = check(changes | {"train.losses.consistency": 0.0})
    assert "-S train.text_encoder_learning_rate=1e-05" in said
    assert "-S train.backbone_learning_rate=0.0005" in said


def test_a_second_check_builds_nothing_and_still_says_what_is_new(check, monkeypatch):
    assert "base.queries" in check({"sgmg.num_queries": 10})
    monkeypatch.setattr(building, "_build_model", lambda *_: ["built again"])
    assert "base.queries" in check({"sgmg.num_queries": 10, "train.seed": 3})
    assert "built again" in check({"sgmg.num_queries": 11})


@pytest.mark.parametrize(
    "value", [None, 1e-5, [], ["a.b", "c"], "o/n@1f", "my file, $(x).pth", "12"]
)
def test_dvc_reads_an_option_as_its_value(value, tmp_path):
    (path := tmp_path / "params.yaml").write_text("a: {b: 0}")
    apply_overrides(path, shlex.split(as_options({"a.b": value}))[1:])
    assert read_yaml(path) == {"a": {"b": value}}


@pytest.fixture
def fine_tuning(check):
    """Commit the parameters that start from a file of another backbone and other queries."""
    theirs = tiny_params(model__base="sgmg", model__backbone__motion_channels=0)
    model = build_model(theirs.model, theirs.pipeline)
    save_model(Path("start.safetensors"), model, model_config(theirs, 4))
    values = with_values(theirs.by_section(), {"train.start_from": "start.safetensors"})

    def run(changes):
        Path("params.yaml").write_text(json.dumps(with_values(values, changes)))
        git = "git -c user.name=t -c user.email=t@example.invalid"
        subprocess.run(f"{git} commit -qam Recipe", shell=True, check=True)
        with advising(require_runnable):
            check_inputs(load_params())

    return run


@pytest.mark.parametrize(
    ("changes", "advice"),
    [
        ({"model.backbone.name": "resnet50"}, {"model.backbone.name": "video_swin"}),
        ({"model.backbone.embed_dim": 16}, {"model.backbone.embed_dim": 8}),
        ({"sgmg.num_queries": 7}, {"sgmg.num_queries": 3}),
    ],
)
def test_the_advice_keeps_a_start_that_the_user_has_named(changes, advice, fine_tuning):
    with pytest.raises(UserError) as refusal:
        fine_tuning(changes)
    assert f"`{as_options(advice)}`" in str(refusal.value)


@pytest.mark.parametrize(
    ("without", "warns"), [(["base.backbone"], True), (["base.queries"], False)]
)
def test_it_warns_if_a_published_backbone_is_left_random(without, warns):
    start = {"train__start_from": "start.pth", "train__start_without": without}
    notes = risk_notes(tiny_params(model__backbone__name="video_swin_t", **start))
    assert len(notes) == warns
    assert all("random" in x and "model.backbone.checkpoint=torchvision" in x for x in notes)
