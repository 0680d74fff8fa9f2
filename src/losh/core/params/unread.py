"""Parameters that no stage reads, given the others: a change of them cannot move a score."""

from collections.abc import Iterable, Iterator
from typing import Any

from losh import bases
from losh.core.configuration import check_params
from losh.core.dotted import flat
from losh.core.params import Params
from losh.errors import UserError
from losh.legacy.parameters import translate
from losh.legacy.unread import unread_by_training

NAMED = 3
"""Most keys that a note names."""
WITHOUT_TRAINING = ("model.base", "train.start_from", "train.epochs", "train.datasets")
"""Of the sections model and train, these are read even then."""
WITHOUT_A_MODEL = {"trivial", "pictures", "write_masks", "published_map", "on_error"}
"""The keys of the section evaluate that are read where given masks are scored."""


def unread_keys(values: dict[str, Any]) -> dict[str, str]:
    """Return dotted key -> why no stage reads it, and which key is read.

    Args:
        values: of a params.yaml; if they are not valid, nothing is returned.
    """
    current, model = translate(values)[0], values.get("model")
    others = {*bases.names()} - {str(model.get("base")) if isinstance(model, dict) else ""}
    try:  # DVC does not rerun the report for other bases' sections, so they must not count
        params = check_params({name: part for name, part in current.items() if name not in others})
    except UserError:
        return {}
    given, base = flat(values), params.model.base
    rules, found = list(_rules(params, given)), {}
    for key in given:
        section, _, rest = key.partition(".")
        if section in others:
            found[key] = f"model.base is {base}"
            twin = f"{base}.{rest}"
            if rest == "epochs" and given.get("train.epochs") is not None:
                twin = "train.epochs"
            if twin in given and not _why(twin, rules):
                found[key] += f", which reads {twin}"
        elif why := _why(key, rules):
            found[key] = why
    return found


def unread_notes(changed: Iterable[str], unread: dict[str, str]) -> list[str]:
    """Say which of the changed keys are among `unread_keys`, in a line for each reason."""
    groups: dict[str, list[str]] = {}
    for key in changed:
        if key in unread:
            groups.setdefault(unread[key], []).append(key)
    if len(groups) > NAMED:  # another recipe: the twins of other bases' keys would fill the screen
        short = {key: why.partition(", which")[0] for key, why in unread.items()}
        if short != unread:
            return unread_notes([key for keys in groups.values() for key in keys], short)
    return [f"no stage reads {some_of(keys)}: {why}" for why, keys in groups.items()]


def some_of(keys: list[str]) -> str:
    """List the first few keys, and count the others."""
    more = len(keys) - NAMED
    return ", ".join(keys[:NAMED]) + (f" and {more} more" if more > 0 else "")


def _why(key: str, rules: list[tuple[tuple[str, ...], str]]) -> str:
    if key in WITHOUT_TRAINING:
        return ""
    return next((why for beginnings, why in rules if key.startswith(beginnings)), "")


def _rules(params: Params, given: dict[str, Any]) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield the beginnings of keys that are not read, with the key that decides so."""
    model, train = params.model, params.train
    sides = "evaluate.short_side", "evaluate.long_side"
    if train.start.masks:
        unused = type(params.evaluate).model_fields.keys() - WITHOUT_A_MODEL
        yield ("zero_shot.", *(f"evaluate.{key}" for key in unused)), "train.start_from names masks"
    if params.zero_shot_model or params.fallback_model or params.caches_scenes:
        yield sides, "this model chooses its own input sizes"
    if train.epochs == 0 and not params.caches_scenes and not train.start.masks:
        for key in ("short_side", "long_side"):
            yield (f"train.{key}",), f"nothing is trained; evaluate.{key} sets the size for scoring"
    if train.epochs == 0 and not params.caches_scenes:
        why = f"train.start_from ({train.start.name}) is scored without training"
        yield ("model.", f"{model.base}.", "train.", "flow."), why
    if given.get("train.epochs") is not None:
        yield (f"{model.base}.epochs",), "train.epochs is set, and is read instead"
    yield from unread_by_training(params)
    if train.epochs > 0 and params.pipeline.reads_frames and not params.pipeline.is_dense:
        why = "train.start_from names no zero-shot model"
        yield ("evaluate.candidates", "evaluate.chooser"), why
        if params.evaluate.refine is None:
            yield ("zero_shot.",), why
