"""The settings of LoSh's parts for an ablation, from the `losh_` recipe that fits params.yaml.

A base's recipe leaves them at the toy values of MovingShapes.
"""

from contextlib import suppress
from functools import cache
from typing import Any

from losh.core.configuration import check_params
from losh.core.dotted import flat
from losh.core.params import Params
from losh.core.recipes import RECIPES, recipe_files, recipe_values
from losh.core.runtime.layout import ROOT
from losh.errors import UserError

OF_LOSH = (
    *("flow.", "model.cross_attention_", "train.consistency.", "train.losses."),
    *("train.augmentation.reach", "train.augmentation.colour.drawn_for"),
)
"""Beginnings of the keys that set LoSh's parts."""


def settings_of_losh(params: Params, base: str) -> tuple[str, dict[str, Any]]:
    """Return a `losh_` recipe of this base pipeline, and those of its settings that params lack.

    A value that differs from that of the nearest recipe is the user's choice and stays, unless it
    switches a loss off. Only published trainings have such a recipe; else the name is "".
    """
    values, recipes = flat(params.by_section()), _recipes()

    def distance(name: str) -> int:
        return sum(values.get(key) != value for key, value in recipes[name].items())

    def is_published(name: str) -> bool:
        return name == "losh_a2d_sentences" or (ROOT / RECIPES / f"published/{name}.yaml").is_file()

    nearest = min(recipes, key=distance)
    of_base = (name for name, one in recipes.items() if one["model.base"] == base)
    fitting = [name for name in of_base if name.startswith("losh_") and is_published(name)]
    if not (fitting and is_published(nearest)):
        return "", {}
    name = min(fitting, key=distance)
    return name, {
        key: value
        for key, value in recipes[name].items()
        if key.startswith(OF_LOSH)
        and value != (own := values.get(key))
        and (own == recipes[nearest].get(key) or (key.startswith("train.losses.") and own == 0))
    }


@cache
def _recipes() -> dict[str, dict[str, Any]]:
    """Return each valid recipe's values by their dotted keys."""
    found, folder = {}, ROOT / RECIPES
    for name in recipe_files(folder):
        with suppress(UserError):
            found[name] = flat(check_params(recipe_values(name, folder)).by_section())
    return found
