"""params.yaml and recipes of each release keep their meaning, and `losh upgrade` loses nothing."""

import re
import shutil
from pathlib import Path

import pytest
import yaml
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import ROOT, shipped

from losh.checks.check import require_watched_params
from losh.commands.upgrade import rewrite, upgrade_params
from losh.core.configuration import check_params, load_params, read_yaml
from losh.core.recipes import use_recipe
from losh.networks.backbones.weights import build_backbone
from losh.report.scores import flat

RELEASES = sorted((ROOT / "tests/fixtures/releases").glob("format_*"))
each_release = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)
PARAMS = Path("params.yaml")


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("recipes").mkdir()
    shutil.copy(ROOT / "recipes/moving_shapes.yaml", "recipes")


def applied(recipe):
    Path("recipes/mine.yaml").write_text(recipe)
    use_recipe("mine")
    return load_params()


@each_release
def test_params_load_with_their_values_and_one_note(release, capsys):
    for _ in range(2):
        params = load_params(release / PARAMS)
    assert capsys.readouterr().err.count("note:") == (release in RELEASES[:2])
    old, new = flat(read_yaml(release / PARAMS)), flat(params.by_section())
    for key in old.keys() - {"train.pseudo_clips"}:
        if old[key] is not None:
            assert new[key if key in new else f"mttr.{key.partition('.')[2]}"] == old[key]
    build_backbone(params.model.backbone, params.pipeline.backbone_stages)


@each_release
def test_upgrade_keeps_meaning_and_comments_and_adds_every_key(release):
    text = (release / PARAMS).read_text().replace("\n  seed:", "\n  # my note\n  seed:")
    PARAMS.write_text(text)
    before = load_params().by_section()
    upgrade_params()
    upgraded = PARAMS.read_text()
    assert load_params().by_section().items() >= before.items()
    assert all(comment in upgraded for comment in re.findall("#.*", text))
    assert flat(read_yaml(PARAMS)).keys() >= flat(shipped()).keys()
    assert upgraded == text or Path("params.previous.yaml").read_text() == text
    require_watched_params()
    upgrade_params()
    assert PARAMS.read_text() == upgraded


def test_check_names_the_command_that_adds_what_dvc_needs():
    with one_line_error("zero_shot", "losh upgrade"):
        require_watched_params(RELEASES[1] / PARAMS)


def test_a_wrong_file_is_not_upgraded():
    text = (RELEASES[1] / PARAMS).read_text().replace("  gamma:", "  gama:")
    PARAMS.write_text(text)
    with one_line_error("train.gamma"):
        upgrade_params()
    assert PARAMS.read_text() == text


def test_any_style_of_yaml_is_edited_in_place():
    text = "a: {x: 1,\n  y: 2} # one\nb:\n    x:\n    - 1\n    y:\n\n# two\nc: 1"
    values = {"a": {"x": 1}, "b": {"y": None, "z": "no: #"}, "c": 1, "d": {"e": [1e-5]}}
    assert rewrite(text, values) == (
        "# a: {x: 1,\n#   y: 2} # one\na:\n  x: 1\nb:\n    # x:\n    # - 1\n    y:\n"
        "    z: 'no: #'\n\n# two\nc: 1\n\nd:\n  e: [1.0e-05]\n"
    )
    assert rewrite("a: &x\n  b: 1\nc: *x\n", {"a": {"b": 2}, "c": {"b": 1}}) is None


def test_evaluate_checkpoint_scores_that_file():
    raw = read_yaml(RELEASES[1] / PARAMS)
    raw["evaluate"]["checkpoint"] = "mine.safetensors"
    train = check_params(raw).train
    assert (train.start_from, train.epochs) == ("mine.safetensors", 0)


def test_values_that_had_no_effect_are_not_refused():
    raw = read_yaml(RELEASES[0] / PARAMS)
    raw["train"] |= {"backbone_learning_rate": 0.0, "schedule": "milestones", "milestones": [2, 9]}
    train = check_params(raw).train
    assert (train.milestones, train.losses.consistency) == ([2], 0)


@each_release
def test_a_recipe_inherits_the_defaults_of_its_release(release):
    params, then = applied((release / "recipe.yaml").read_text()), read_yaml(release / PARAMS)
    assert (params.model.base, params.pipeline.d_model) == ("mttr", 256)
    assert params.train.validation_every == then["train"]["validation_every"]
    assert params.train.losses.ambiguous_short == "released"
    require_watched_params()


@pytest.mark.parametrize(("pin", "base"), [("", "sgmg"), ("defaults: 2\n", "mttr")])
def test_a_recipe_does_not_move_with_the_default(pin, base):
    recipe = pin + "train: {seed: 7}"
    before = applied(recipe)
    moved = shipped(model__base="referformer", zero_shot__threshold=0.9)
    Path("recipes/moving_shapes.yaml").write_text(yaml.safe_dump(moved))
    assert applied(recipe) == before and before.model.base == base
    assert applied("base: moving_shapes").model.base == "referformer"


@pytest.mark.parametrize("name", ["a2d_to_jhmdb", "youtube_vos_to_davis"])
def test_recipes_of_format_1_keep_their_names(name):
    params = applied(f"base: {name}\nmodel: {{num_queries: 7}}")
    assert (len(params.datasets), params.pipeline.num_queries) == (2, 7)


@pytest.mark.parametrize(
    ("recipe", "expected"),
    [
        ("", "names no parameters"),
        ("train: [", "not valid YAML"),
        ("base: mine", "its own base"),
        ("defaults: 99", "upgrade"),
        ("train: 3", "train"),
    ],
)
def test_a_wrong_recipe_is_one_line(recipe, expected):
    with one_line_error("mine", expected):
        applied(recipe)
    assert not PARAMS.exists()
