"""Recipes hold the published values: those of published_values.yaml, written by hand."""

import re
import shutil
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from dvc.utils.hydra import apply_overrides
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import recipe_text, tracked
from fixtures.tiny_training import changed

from losh.commands.app import _recipe_names
from losh.core.configuration import check_params, load_params, parse_yaml
from losh.core.dotted import flat
from losh.core.params import Params
from losh.core.params.order import DIVIDER, sort_sections
from losh.core.params.write import as_dvc_writes
from losh.core.recipes import FIRST, TEMPLATE, list_recipes, read_recipe, recipe_values, use_recipe
from losh.errors import UserError
from losh.video_tool.predict.settings import READY_MODEL, Settings

ROOT = Path(__file__).parents[1]
RECIPES = ROOT / "recipes"
PUBLISHED = {
    pattern: flat(values)
    for pattern, values in parse_yaml(
        Path(__file__).with_name("published_values.yaml").read_text()
    ).items()
}
NAMES = sorted(path.stem for path in tracked("recipes/**/*.yaml") if path.stem != TEMPLATE)
TRAINED = [
    name
    for name in NAMES
    if not name.startswith(
        ("zero_shot", "score_", "my_", "losh_jhmdb", "losh_sam2", "losh_objects", TEMPLATE)
    )
    and name != "mttr_jhmdb_dev"
]

# Parameters that a recipe need not set: they change no published value, or have no effect where the
# part that they belong to is off; where it is on, published_values.yaml has them.
FREE = (
    *("short_text.mode", "short_text.overrides", "flow.", "zero_shot."),
    *(f"model.backbone.{key}" for key in ("embed_dim", "depths", "num_heads", "window_size")),
    *("model.cross_attention_", "train.consistency.", "train.augmentation.reach"),
    *("train.augmentation.crop.", "train.augmentation.colour.", "train.sampling_weights"),
    *("train.checkpoint_blocks", "train.validation_every", "evaluate.trivial"),
    *("model.backbone.aligned", "model.backbone.feature_dropout", "train.cache_"),
    *("model.backbone.layers", "train.fallback", "train.steps_per_epoch", "evaluate.untrained"),
    "train.muon_learning_rate",  # null in the default: AdamW, as published
    "train.min_steps_per_epoch",  # null: one pass over the data, as published
    "train.compile",  # the same steps, but for rounding and the draws of dropout
    "train.cuda_graphs",  # likewise
    "train.keep_every",  # only keeps more files
    "evaluate.write_masks",  # only writes another file
    *("evaluate.published_map", "evaluate.published_j_and_f"),  # only printed
    *("evaluate.epoch", "evaluate.short_side", "evaluate.long_side"),  # null: as trained
    "train.augmentation.pairs.",  # off unless a recipe of JHMDB's halves sets it
    "model.backbone.stages",  # null: all that the base takes, as published
    "train.scale",  # null: whole frames, as published
    "train.augmentation.short_text",  # 0 unless a recipe sets it; the published ones are checked
    *("samwise.decoder_layers", "samwise.num_queries"),  # each takes only 1
    "trial",  # null: the whole run
    *("evaluate.pictures", "evaluate.candidates", "evaluate.chooser", "evaluate.refine"),
)
OF_LOSH = (
    *("model.short_stream", "model.cross_attention", "train.losses.intersection"),
    *("train.losses.consistency", "train.consistency.", "flow."),
)


def published(name: str, base: str) -> dict[str, Any]:
    fitting = (values for pattern, values in PUBLISHED.items() if re.search(pattern, name))
    return {
        key.replace("BASE", base): value.replace("BASE", base) if isinstance(value, str) else value
        for values in fitting
        for key, value in values.items()
    }


@cache
def resolved(name: str) -> Params:
    """What params.yaml says after `losh recipe NAME`, in a folder where the user had one."""
    with TemporaryDirectory() as folder:
        path, previous = Path(folder) / "params.yaml", Path(folder) / "params.previous.yaml"
        path.write_text("mine: 1\nmine: 2\n")  # a slip that a recipe mends
        use_recipe(name, RECIPES, path)
        text = path.read_text()
        assert previous.read_text() == "mine: 1\nmine: 2\n"
        assert text.count(" # ") > 100, "the comments are lost"
        assert as_dvc_writes(text) == text, "`dvc exp run -S` would change more than a line"
        return load_params(path)


@pytest.mark.parametrize("name", ["moving_shapes_losh", "losh_sgmg_refer_youtube_vos"])
def test_an_experiment_changes_only_the_line_of_its_parameter(name, tmp_path):
    use_recipe(name, RECIPES, path := tmp_path / "params.yaml")
    before = path.read_text().splitlines()
    apply_overrides(path, ["train.seed=7"])
    changed = {*before} ^ {*path.read_text().splitlines()}
    assert [line.split()[0] for line in changed] == ["seed:", "seed:"]


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("moving_shapes_losh", "sgmg train"),
        ("losh_a2d_sentences", "mttr train"),
        ("my_videos", "light train zero_shot"),
        ("losh_objects", "objects train zero_shot"),
        ("losh_sam2_videos", "train zero_shot"),
    ],
)
def test_params_begin_with_what_the_recipe_reads(name, read):
    above, below = map(parse_yaml, recipe_text(name).split(DIVIDER))
    assert " ".join(above) == f"datasets frames flow short_text model {read} evaluate trial"
    assert {*above, *below} == {*read_recipe(TEMPLATE, RECIPES)}
    assert [*above["train"]][-3:] == ["fallback", "fallback_clips", "scale"]
    assert [*above["evaluate"]][-3:] == ["candidates", "chooser", "refine"]


def test_sorting_keeps_a_users_section_with_its_comment_and_an_anchor_before_its_alias():
    text = recipe_text("moving_shapes_losh")
    params, mine = check_params(parse_yaml(text)), "# My notes\nmy_lab:\n  size: 3\n"
    assert sort_sections(text + mine, params) == text.replace(DIVIDER, f"{mine}\n{DIVIDER}")
    aliased = text.replace("\nmttr:", "\nmttr: &sizes") + "my_lab: *sizes\n"
    assert sort_sections(aliased, params) == aliased


def as_written(params: Params) -> dict[str, Any]:
    """The sections of params.yaml, of the base pipelines' that one which is used."""
    values = params.model_dump()
    return values | {params.model.base: values.pop("pipelines")[params.model.base]}


def test_there_is_a_recipe_of_each_method_for_each_dataset():
    data = ("a2d_sentences", "a2d_to_jhmdb", "refer_youtube_vos", "youtube_vos_to_davis")
    methods = ("released", "losh", "mttr", "referformer", "losh_referformer", "sgmg", "losh_sgmg")
    assert {f"{method}_{name}" for method in methods for name in data} <= set(NAMES)


@pytest.mark.parametrize("name", [name for name in TRAINED if not name.startswith("fine_tune")])
def test_a_recipe_has_the_published_values(name: str):
    params = resolved(name)
    values, expected = flat(as_written(params)), published(name, params.model.base)
    assert {key: values[key] for key in expected} == expected


@pytest.mark.parametrize("name", TRAINED)
def test_a_recipe_inherits_nothing_of_the_default_by_accident(name: str):
    """A new parameter belongs into the recipes, or, where it changes no published value, into
    FREE.
    """
    whole = flat(as_written(resolved(name))).keys() - flat(read_recipe(name, RECIPES)).keys()
    inherited = {key for key in whole if not key.startswith(("datasets.", *FREE))}
    assert all(key.endswith(".on_error") for key in inherited)


@pytest.mark.parametrize("name", [TEMPLATE, *NAMES])
def test_a_recipe_is_a_params_file_with_comments_and_keeps_the_one_before(name: str):
    params = resolved(name)
    assert set(params.train.datasets) <= set(params.datasets)


@pytest.mark.parametrize("name", [name for name in TRAINED if name.startswith("losh_")])
def test_a_header_gives_the_matched_control_and_says_why_the_bases_recipe_is_none(name: str):
    text = next(RECIPES.rglob(f"{name}.yaml")).read_text()
    header = r"# (\w+) (?:also differs in (.*?)|is the matched control)\..*\n# +(.*)"
    sibling, said, command = re.search(header, text).groups()
    ours, theirs = (flat(as_written(resolved(recipe))) for recipe in (name, sibling))
    assert sibling in (name.removeprefix("losh_"), name.replace("losh_", "mttr_"))
    compared = (key for key in ours if not key.startswith((*OF_LOSH, "evaluate.published_")))
    others = {key for key in compared if ours[key] != theirs[key]}
    words = {"milestones": "schedule", "batch_size": "batch size", "augmentation": "augmentation"}
    named = set(said.split(" and ") if said else ())
    assert {words.get(key.split(".")[1], key) for key in others} == named
    assert f"    {command}\n" in (ROOT / "docs/datasets.md").read_text("utf-8")
    changes = {key: parse_yaml(value) for key, value in re.findall(r"-S (\S+)=(\S+)", command)}
    assert all(key.startswith(OF_LOSH) for key in changes)
    control = check_params(changed(resolved(name).by_section(), **changes))
    assert not (control.model.short_stream or control.model.blocks_inside or control.flow_datasets)


@pytest.mark.parametrize(
    ("base", "data", "score"),
    [
        *(("mttr", "jhmdb", 0.392), ("referformer", "jhmdb", 0.422), ("sgmg", "jhmdb", 0.444)),
        *(("referformer", "davis", 0.611), ("sgmg", "davis", 0.619)),
    ],
)
def test_a_released_file_is_scored_on_one_dataset_as_after_its_training(base, data, score):
    source, name, key = {
        "jhmdb": ("a2d", "jhmdb_sentences", "published_map"),
        "davis": ("youtube_vos", "refer_davis17", "published_j_and_f"),
    }[data]
    params, trained = resolved(f"score_{base}_on_{data}"), resolved(f"{base}_{source}_to_{data}")
    assert params.datasets == {name: trained.datasets[name]}
    assert params.frames == trained.frames and params.train.epochs == 0
    published = (getattr(trained.evaluate, key) or {}) | {name: score}
    assert params.evaluate == trained.evaluate.model_copy(update={key: published})


def test_a_recipe_has_the_published_j_and_f_of_its_own_model_alone():
    found = {
        name: recipe_values(name, RECIPES)["evaluate"]["published_j_and_f"] for name in TRAINED
    }
    assert {name: [*scores.values()] for name, scores in found.items() if scores} == {
        "mttr_refer_youtube_vos": [0.5532],
        "mttr_youtube_vos_to_davis": [0.5532],
        "referformer_joint": [0.626],
        "referformer_refer_youtube_vos": [0.594],
        "referformer_refer_youtube_vos_scratch": [0.56],
        "referformer_youtube_vos_to_davis": [0.594],
        "samwise_mevis": [0.571],
        "samwise_youtube_vos_to_davis": [0.692, 0.706],
        "sgmg_refer_youtube_vos": [0.62],
        "sgmg_youtube_vos_to_davis": [0.62, 0.619],
    }


def test_the_recipe_for_videos_has_the_defaults_of_predict(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # where no params.yaml has a say
    params, predict = resolved("losh_sam2_videos"), Settings()
    assert params.zero_shot_model == str(READY_MODEL)
    assert params.zero_shot.model_dump() == predict.zero_shot_params().model_dump()
    short, scoring = params.short_text, params.evaluate
    assert (short.mode, short.prefer_published, short.overrides) == (predict.mode, False, None)
    assert (scoring.candidates, scoring.chooser, scoring.refine) == ("long_short", None, None)


def test_recipes_are_listed(capsys: pytest.CaptureFixture[str]):
    list_recipes(RECIPES)
    names = [line.split()[0] for line in capsys.readouterr().out.splitlines()]
    assert sorted(names) == sorted(path.stem for path in RECIPES.rglob("*.yaml"))
    assert names[: len(FIRST)] == list(FIRST)
    assert {path.stem for path in tracked("recipes/*.yaml")} == set(FIRST)


def test_the_shell_completes_the_name_of_a_recipe_in_a_folder(monkeypatch):
    monkeypatch.chdir(ROOT)
    assert _recipe_names("mttr_a2d_s") == ["mttr_a2d_sentences"]


@pytest.mark.parametrize("name", ["my_clips", "./my_clips", "../recipes/my_clips"])
def test_a_name_or_path_without_the_folder_finds_the_recipe(name):
    assert read_recipe(name, RECIPES) == read_recipe("own_data/my_clips", RECIPES)


def test_a_users_recipe_goes_before_ours_and_a_users_folder_does_not(tmp_path, capsys):
    folder = shutil.copytree(RECIPES, tmp_path / "recipes")
    (folder / "backup").mkdir()
    for name in ("my_clips", "backup/mttr_a2d_sentences"):
        (folder / f"{name}.yaml").write_text("# Mine.\ntrain: {seed: 3}")
        assert read_recipe(name, folder) == {"train": {"seed": 3}}
    assert read_recipe("mttr_a2d_sentences", folder) == read_recipe("mttr_a2d_sentences", RECIPES)
    list_recipes(folder)
    assert re.findall(r"(?m)^my_clips +(.*)", capsys.readouterr().out) == ["Mine."]


def test_an_unknown_recipe_names_a_similar_one():
    with pytest.raises(UserError, match="released_a2d_sentences"):
        use_recipe("release_a2d", RECIPES)


def datasets_of(folder: Path, base: str | None, *texts: str) -> dict[str, Any]:
    """Use the last of some recipes, each built on the one before; return its datasets."""
    recipes = shutil.copytree(RECIPES, folder / "recipes", dirs_exist_ok=True)
    for i, text in enumerate(texts):
        (recipes / f"mine{i}.yaml").write_text(f"base: {base or 'null'}\n{text}")
        base = f"mine{i}"
    use_recipe(str(base), recipes, folder / "params.yaml")
    datasets = parse_yaml((folder / "params.yaml").read_text())["datasets"]
    assert datasets == recipe_values(str(base), recipes)["datasets"]
    return datasets


@pytest.mark.parametrize("base", ["moving_shapes_losh", None])
def test_a_dataset_without_kind_changes_only_its_keys(base, tmp_path):
    inherited = datasets_of(tmp_path, base, "")["moving_shapes"]
    changes = (f"datasets: {{moving_shapes: {{{key}: 4}}}}" for key in ("train_videos", "seed"))
    expected = inherited | {"train_videos": 4, "seed": 4}
    assert datasets_of(tmp_path, base, *changes) == {"moving_shapes": expected}


def test_unnamed_datasets_stay_unless_an_entry_has_a_kind(tmp_path):
    base, change = "losh_a2d_to_jhmdb", "jhmdb_sentences: {source: here}"
    inherited = read_recipe(base, RECIPES)["datasets"]
    jhmdb = {"jhmdb_sentences": inherited["jhmdb_sentences"] | {"source": "here"}}
    assert datasets_of(tmp_path, base, f"datasets: {{{change}}}") == inherited | jhmdb
    mixed = "datasets: {a2d_sentences: {}, mine: {kind: folder}}"
    expected = {"a2d_sentences": inherited["a2d_sentences"], "mine": {"kind": "folder"}}
    assert datasets_of(tmp_path, base, mixed) == expected
    whole = "datasets: {a2d_sentences: {}, jhmdb_sentences: {kind: folder}}"
    assert datasets_of(tmp_path, base, whole)["jhmdb_sentences"] == {"kind": "folder"}


@pytest.mark.parametrize(("base", "name"), [(None, "mine"), ("losh_jhmdb", "moving_shapes")])
def test_a_dataset_without_kind_that_inherits_nothing_is_refused(base, name, tmp_path):
    with one_line_error(f"datasets.{name}.kind"):
        datasets_of(tmp_path, base, f"datasets: {{{name}: {{seed: 4}}}}")
    assert not (tmp_path / "params.yaml").exists()
