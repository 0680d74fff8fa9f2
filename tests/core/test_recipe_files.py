"""Recipes as users save them: any text gives a params.yaml or a UserError, and nothing is lost."""

import json
import shutil
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from losh.core.configuration import check_params, load_params, read_yaml
from losh.core.recipes import TEMPLATE, recipe_files, recipe_values, use_recipe
from losh.errors import UserError

ROOT = Path(__file__).parents[2]
SEEDED = settings(derandomize=True, database=None, deadline=None, max_examples=150)
WHOLE = read_yaml(ROOT / f"recipes/{TEMPLATE}.yaml")


def keys_of(values):
    for key, part in values.items() if isinstance(values, dict) else ():
        yield (key,)
        yield from ((key, *rest) for rest in keys_of(part))


KEYS = st.one_of(
    st.sampled_from([("base",), ("defaults",), ("datasets", "mine"), ("datasets", "mine", "kind")]),
    *(st.sampled_from([key for key in keys_of(WHOLE) if len(key) == n]) for n in (1, 2, 3)),
)
ODD = [None, True, 0, -1, 0.5, 10**30, "", "x", "a\0", "x" * 300, "folder", "mine", "sgmg", "../"]
VALUES = st.recursive(
    st.sampled_from(ODD),
    lambda inner: (
        st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from(["kind", "x"]), inner)
    ),
    max_leaves=3,
)
PIECES = [*"[]{}:,-?|>'\"#\n\t\0%", ": ", "- ", "&a ", "*a", "<<: ", "!!set ", "!x ", "---\n", "1"]
PIECES += ["train: ", "datasets: ", "base: ", "model: ", ".nan", "2024-13-01", "~", "\n  "]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("recipes")
    shutil.copy(ROOT / f"recipes/{TEMPLATE}.yaml", folder)
    return folder


def is_read_or_refused(folder, text):
    (folder / "mine.yaml").write_text(text)
    with suppress(UserError):
        assert check_params(recipe_values("mine", folder)).datasets


@SEEDED
@given(KEYS, VALUES)
def test_any_value_of_any_key(folder, key, value):
    for name in reversed(key):
        value = {name: value}
    is_read_or_refused(folder, json.dumps(value))


@SEEDED
@given(st.lists(st.sampled_from(PIECES), max_size=8).map("".join))
def test_any_text(folder, text):
    is_read_or_refused(folder, text)


@pytest.mark.parametrize("ending", [".yml", ".YAML"])
def test_a_recipe_may_have_another_ending(ending, folder, tmp_path):
    (file := folder / f"other{ending}").write_text("train: {epochs: 3}\n")
    use_recipe("other", folder, tmp_path / "params.yaml")
    assert load_params(tmp_path / "params.yaml").train.epochs == 3
    assert recipe_files(folder)["other"] == file
    file.unlink()


def test_a_users_comment_is_kept_in_a_copy(tmp_path):
    params, previous = tmp_path / "params.yaml", tmp_path / "params.previous.yaml"
    shutil.copy(ROOT / "params.yaml", params)
    for name in ("losh_a2d_sentences", TEMPLATE):
        use_recipe(name, ROOT / "recipes", params)
    assert not previous.exists()
    params.write_text(text := params.read_text().replace("  seed: 0", "  seed: 0 # lucky", 1))
    use_recipe(TEMPLATE, ROOT / "recipes", params)
    assert previous.read_text() == text
