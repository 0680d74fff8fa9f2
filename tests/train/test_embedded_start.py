"""The default starts from an embedded model of the base alone, wherever that fits."""

import json
import shutil

import pytest
import torch
from fixtures.repository import ROOT, WHOLE_PARAMS, default_params, git, recipe_text
from fixtures.tiny_training import changed
from safetensors.torch import load_file

from losh.core.configuration import check_params, parse_yaml
from losh.core.params import EMBEDDED_START
from losh.core.params.start import EMBEDDED_RECIPES, Start
from losh.core.runtime.hashes import sha256_of
from losh.data.moving_shapes.generate import clip_seed
from losh.experiments.ablation.results import params_digest
from losh.experiments.ablation.rows import plan
from losh.networks.losh.checkpoint import build_model, read_model_file
from losh.networks.losh.files import sections_of
from losh.report.scores import partial_start
from losh.train.start_weights import load_start, start_file, start_remarks

START = Start("embedded_three_colours").file
LONG = "`losh recipe moving_shapes`"


def default(**changes):
    return check_params(changed(parse_yaml(default_params()), **changes))


def started(params):
    model = build_model(params.model, params.pipeline)
    return "\n".join(load_start(model, params)[0]), model.state_dict()


def seeds(params, split):
    clips = params.datasets["moving_shapes"]
    return {clip_seed(clips.seed, split, i) for i in range(getattr(clips, f"{split}_videos"))}


@pytest.mark.parametrize(("start", "name"), EMBEDDED_RECIPES.items())
def test_it_is_the_base_alone_of_a_recipe_that_shares_no_clip_with_the_default(start, name):
    recipe = check_params(parse_yaml(recipe_text(name)))
    model, pipeline = sections_of(read_model_file(Start(start).file, weights=False)[0])
    unread = {key for key in type(model).model_fields if key.startswith("cross_attention")}
    assert model.model_dump(exclude=unread) == recipe.model.model_dump(exclude=unread)
    assert pipeline.model_dump(exclude={"epochs"}) == recipe.pipeline.model_dump(exclude={"epochs"})
    assert not (model.short_stream or recipe.train.losses.consistency or recipe.train.start_from)
    assert not seeds(recipe, "train") & (seeds(default(), "train") | seeds(default(), "test"))


def test_the_default_of_earlier_releases_keeps_its_start():
    notes, state = started(check_params(parse_yaml(recipe_text("moving_shapes_shortcut"))))
    assert "moving_shapes_pretrain)" in notes and START != EMBEDDED_START
    assert all(torch.equal(state[name], x) for name, x in load_file(EMBEDDED_START).items())
    assert sha256_of(EMBEDDED_START).startswith("4455f885f18e")


def test_the_default_takes_all_its_weights_says_so_and_adds_all_of_losh():
    params = default()
    notes, state = started(params)
    assert all(torch.equal(state[name], x) for name, x in load_file(START).items())
    assert "pretrain_three_colours" in notes and "cross_blocks" in notes and LONG not in notes
    assert params.model.short_stream and params.train.losses.intersection and params.flow_datasets


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("model.base", "mttr"),
        ("model.base", "referformer"),
        ("sgmg.d_model", 32),
    ],
)
def test_another_network_trains_without_it_and_a_note_names_the_long_recipe(key, value):
    params = default(**{key: value})
    notes, _ = started(params)
    assert start_file(params) is None and f"-S {key}={value}" in notes and LONG in notes


@pytest.mark.parametrize(
    ("key", "value", "new"),
    [
        ("sgmg.num_queries", 10, "base.queries"),
        ("sgmg.encoder_layers", 3, "base.encoder.layers.2"),
        ("model.backbone.checkpoint", None, "base.backbone"),
    ],
)
def test_after_a_changed_size_it_gives_all_other_weights_and_says_what_is_new(key, value, new):
    params = default(**{key: value})
    notes, state = started(params)
    for name, weight in load_file(START).items():
        assert torch.equal(state[name], weight) != name.startswith(new), name
    assert ".".join(new.split(".")[:2]) in notes.partition("newly initialised")[2]
    assert key in partial_start(start_remarks(params))


def test_every_row_of_the_ablation_starts_from_it_and_a_note_names_the_long_recipe(capsys):
    for values in plan(default(), [1], []).values():
        assert start_file(default(**values)) == START
    assert LONG in capsys.readouterr().err


def test_the_defaults_ablation_is_not_the_long_recipes():
    """`losh summary` prints a recorded effect only under the same digest."""
    effects = json.loads(git("show", ":./metrics/losh_effect.json"))["moving_shapes"]
    text = WHOLE_PARAMS.read_text()
    assert effects and all(x["settings"] != params_digest(text, b) for b, x in effects.items())


@pytest.mark.parametrize("text", ["train: {seed: 3}", "base: moving_shapes\ntrain: {seed: 3}"])
def test_a_users_recipe_takes_nothing_of_the_quick_default(text, tmp_path):
    folder = shutil.copytree(ROOT / "recipes", tmp_path / "recipes")
    (folder / "mine.yaml").write_text(text)
    params = check_params(parse_yaml(recipe_text("mine", folder)))
    assert params.train.start_from is None and params.train.epochs == 3
    assert params.datasets["moving_shapes"].train_videos == 480
