"""`losh recipe NAME`: write a recipe, such as published values, into params.yaml."""

import copy
import difflib
import re
import shutil
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from itertools import chain, count
from pathlib import Path
from typing import Any

from losh import migrations
from losh.core.configuration import add_defaults, check_params, parse_yaml, read_text, read_yaml
from losh.core.params.order import DIVIDER, sort_sections
from losh.core.published_scores import fill_in_published
from losh.core.runtime.files import atomic_write, exists, is_file
from losh.core.runtime.layout import PARAMS
from losh.core.runtime.limits import excerpt
from losh.errors import UserError
from losh.migrations.parameters import earlier_format, translate

RECIPES = Path("recipes")
TEMPLATE = "moving_shapes"
"""The recipe that is a whole params.yaml. The others only name what they change."""
TEMPLATE_SUMMARY = "LoSh on MovingShapes without the embedded start: the long run."
"""The description of that recipe, whose file begins with the header of params.yaml."""
SHIPPED_RECIPE = "moving_shapes_losh"
"""The recipe that gives the shipped params.yaml."""
FIRST = (
    *(SHIPPED_RECIPE, TEMPLATE, "losh_jhmdb_dinov2", "my_videos"),
    *("losh_jhmdb_sgmg", "losh_jhmdb", "losh_objects", "losh_a2d_sentences"),
)
"""The recipes to begin with. They lie in recipes/ itself, beside a user's own."""
PURPOSES = ("own_data", "no_training", "published", "development")
"""The folders of the other recipes. A recipe is named without its folder."""
_ENDINGS = (".yaml", ".yml")
"""Of a recipe's file, in any letter case."""
FROZEN = Path(migrations.__file__).with_name("recipes")
"""The defaults of each format, and recipes that have successors."""
UNPINNED = 3
"""The format of defaults for a recipe without the key `defaults`. Users' recipes depend on it."""


def list_recipes(folder: Path = RECIPES) -> None:
    """Print each recipe's name, folder and description, which is the first line of its file."""
    paths = recipe_files(folder)
    width = max(map(len, paths), default=0)
    for name, path in paths.items():
        with path.open(encoding="utf-8-sig", errors="replace") as file:
            what = file.readline(1000).rstrip("\n").lstrip("# ")
        purpose = "" if path.parent == folder else f"[{path.parent.name}] "
        print(f"{name:{width}}  {purpose}{TEMPLATE_SUMMARY if name == TEMPLATE else what}")


def recipe_files(folder: Path = RECIPES) -> dict[str, Path]:
    """Return each recipe's file by its name: those to begin with, the user's, then by purpose."""
    paths: dict[str, Path] = {}
    for place in _places(folder):
        for path in filter(is_file, _files_in(place)):
            paths.setdefault(path.stem, path)
    return {name: paths[name] for name in FIRST if name in paths} | paths


def _files_in(place: Path) -> list[Path]:
    """Return a folder's recipes; of two with one name, that with the ending .yaml is first."""
    try:
        files = [path for path in place.iterdir() if path.suffix.lower() in _ENDINGS]
    except PermissionError:
        raise
    except OSError, ValueError:  # any text may be given as a name
        return []
    return sorted(files, key=lambda path: (f"{path.stem}.yaml", path.suffix != ".yaml", path))


def _places(folder: Path) -> list[Path]:
    """Return the folders of recipes; if two recipes have one name, the earlier folder wins."""
    return [folder, *(folder / purpose for purpose in PURPOSES)]


def use_recipe(name: str, folder: Path = RECIPES, params: Path = PARAMS) -> None:
    """Write a recipe's values into params.yaml, with comments and with the used sections first.

    A params.yaml that holds no recipe's values, or has comments of the user's, is first copied to
    params.previous.yaml, or to params.previous.2.yaml and so on.

    Keys that a recipe does not name get frozen defaults. So a recipe's values depend neither on the
    earlier params.yaml nor on the shipped default.

    Raises:
        UserError: there is no such recipe, or it does not fit the schema.
    """
    from dvc.utils.serialize import dumps_yaml, parse_yaml_for_update

    from losh.core.params.write import as_dvc_writes

    parse = partial(parse_yaml_for_update, path="a recipe")  # keeps comments and numbers' forms
    document = read_recipe(TEMPLATE, folder, parse)
    values, changes = with_defaults(read_recipe(name, folder, parse), name)
    if changes:
        print(f"note: recipe {name} has an earlier format ({'; '.join(changes)})", file=sys.stderr)
    if name != TEMPLATE:
        merge(document, values)
    text = as_dvc_writes(dumps_yaml(document))
    text = sort_sections(text, check_params(parse_yaml(text), f"recipe {name}"))
    saved = ""
    if exists(params) and _may_hold_work(params, folder):
        saved = f" (before: {keep_copy(params)})"
    with atomic_write(params) as part:
        part.write_text(text, encoding="utf-8")
    print(f"{params} now holds the recipe {name}{saved}. Next: `dvc repro`")


def recipe_values(name: str, folder: Path = RECIPES) -> dict[str, Any]:
    """Return the values that `use_recipe` writes into params.yaml."""
    whole = read_yaml(folder / f"{TEMPLATE}.yaml")
    if name != TEMPLATE:
        merge(whole, with_defaults(read_recipe(name, folder), name)[0])
    return whole


def shipped_values(folder: Path = RECIPES) -> list[dict[str, Any]]:
    """Return the `recipe_values` of those of our recipes that can be read."""
    found = []
    with suppress(PermissionError):
        for name, path in recipe_files(folder).items():
            if name in FIRST or path.parent != folder:
                with suppress(UserError):  # a fault in a recipe does not matter now
                    found.append(recipe_values(name, folder))
    return found


def keep_copy(file: Path) -> Path:
    """Copy NAME.yaml to NAME.previous.yaml, with a number where that exists; return the copy."""
    previous = file.with_stem(f"{file.stem}.previous")
    numbered = (previous.with_stem(f"{previous.stem}.{n}") for n in count(2))
    free = next(path for path in chain([previous], numbered) if not exists(path))
    return shutil.copyfile(file, free)


def with_defaults(recipe: dict[str, Any], name: str) -> tuple[dict[str, Any], list[str]]:
    """Merge a recipe into its frozen defaults; return the values and notes on translated keys."""
    version = str(recipe.pop("defaults", earlier_format(recipe) or UNPINNED))
    known = sorted(path.stem.removeprefix("defaults_") for path in FROZEN.glob("defaults_*.yaml"))
    if version not in known:
        raise UserError(
            f"recipe {name}: defaults is {version}", f"Take {', '.join(known)}, or upgrade LoSh"
        )
    values = copy.deepcopy(_frozen_defaults(version))
    if "mttr" in recipe:  # today's keys, on defaults that may lack this section
        values = translate(values)[0]
    merge(values, recipe)
    values, changes = translate(values)
    add_defaults(values)
    return values, changes


@cache
def _frozen_defaults(version: str) -> dict[str, Any]:
    return read_yaml(FROZEN / f"defaults_{version}.yaml")


def _may_hold_work(params: Path, folder: Path) -> bool:
    with suppress(PermissionError):  # other recipes need not be readable
        return not _is_a_recipe(params, folder) or _has_own_comments(params, folder)
    return True


def _is_a_recipe(params: Path, folder: Path) -> bool:
    """Return True if the file holds a recipe's values, and so needs no backup."""
    try:
        values = read_yaml(params)
    except UserError:  # a slip, or marks of a merge conflict
        return False
    default = read_yaml(folder / f"{TEMPLATE}.yaml")
    if values == default:
        return True
    if not isinstance(values, dict) or "datasets" not in values:
        return False
    for name in recipe_files(folder):
        with suppress(UserError):  # a fault in another recipe does not matter now
            if recipe_values(name, folder) == values:
                return True
    return False


def _has_own_comments(params: Path, folder: Path) -> bool:
    """Return True if the file has a comment that no recipe has."""
    ours = _comments(DIVIDER)
    for path in recipe_files(folder).values():
        with suppress(UserError):  # a fault in another recipe does not matter now
            ours |= _comments(read_text(path))
    return not _comments(read_text(params)) <= ours


def _comments(text: str) -> set[str]:
    return {comment.strip() for comment in re.findall(r"(?<!\S)#(.*)", text)}


def read_recipe(
    name: str, folder: Path = RECIPES, parse: Callable[[str], Any] = parse_yaml
) -> dict[str, Any]:
    """Read the recipe's values, with those of the recipe that its key `base` names.

    Raises:
        UserError: there is no such recipe, it is not a YAML mapping, or it is its own base.
    """
    recipes: dict[str, dict[str, Any]] = {}
    base: Any = name
    while base is not None:
        path = _find(str(base), folder)
        if str(base) in recipes:
            raise UserError(f"recipe {base} is its own base", f"Change `base` in {path}")
        values = read_yaml(path)
        if not isinstance(values, dict):
            raise UserError(f"{path} names no parameters", "Write them as in params.yaml")
        if parse is not parse_yaml:
            values = parse(read_text(path))
        recipes[str(base)] = values
        base = values.pop("base", None)
    merged, *others = reversed(recipes.values())
    for values in others:
        merge(merged, values)
    fill_in_published(merged)
    return merged


def _find(name: str, folder: Path) -> Path:
    named = folder / f"{name}.yaml"  # a name may be a path, such as ../../clone/recipes/NAME
    for place in (*_places(named.parent), (FROZEN / name).parent):
        for path in _files_in(place):
            if path.stem == named.stem and is_file(path):
                return path
    close = difflib.get_close_matches(name, recipe_files(folder), n=3, cutoff=0.4)
    meant = f"Did you mean {' or '.join(close)}? " if close else ""
    raise UserError(f"there is no recipe {excerpt(name)}", f"{meant}`losh recipe` lists all")


def merge(into: Any, values: dict[str, Any]) -> None:
    """Set the values in place. Mappings are merged, but `datasets` only without a `kind`."""
    inherited, given = into.get("datasets"), values.get("datasets")
    if (
        isinstance(inherited, dict)
        and isinstance(given, dict)
        and any(map(_lacks_kind, given.values()))
    ):
        into["datasets"] = _changed_datasets(inherited, given)
        values = {key: value for key, value in values.items() if key != "datasets"}
    _merge(into, values)


def _lacks_kind(entry: Any) -> bool:
    return isinstance(entry, dict) and "kind" not in entry


def _changed_datasets(inherited: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Complete the entries without `kind`. Unnamed datasets stay, unless an entry has a `kind`."""
    datasets = dict(inherited) if all(map(_lacks_kind, given.values())) else {}
    for name, entry in given.items():
        datasets[name] = entry
        if _lacks_kind(entry) and isinstance(inherited.get(name), dict):
            datasets[name] = copy.deepcopy(inherited[name])  # an alias may share it
            _merge(datasets[name], entry)
        elif _lacks_kind(entry) and not all(map(_lacks_kind, inherited.values())):
            # To be refused: the defaults must not bring back what the base has dropped.
            datasets[name] = {"kind": None, **entry}
    return datasets


def _merge(into: Any, values: dict[str, Any]) -> None:
    for key, value in values.items():
        are_mappings = isinstance(value, dict) and isinstance(into.get(key), dict)
        # Datasets with the same keys are merged too, which keeps their comments.
        if are_mappings and (key != "datasets" or _keys(value) == _keys(into[key])):
            _merge(into[key], value)
        elif key not in into or into[key] != value:  # an equal one keeps its comments and style
            into[key] = value


def _keys(values: Any) -> dict[str, Any] | None:
    """Return the keys of nested mappings without their values."""
    return {key: _keys(part) for key, part in values.items()} if isinstance(values, dict) else None
