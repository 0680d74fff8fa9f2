"""The keys that 0.9.0 left out of a training's cache key and model file. Today they all count."""

from collections.abc import Iterator
from typing import Any

from losh.core.params import Params

_SWITCHED_OFF = {
    "cross_attention": False,
    "cross_attention_blocks": 1,
    "cross_attention_place": "inside",
    "cross_attention_levels": None,
    "cross_attention_start": "zero",
}


def unread_by_training(params: Params) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield the beginnings of dotted keys that are not read, with the key that decides so."""
    model, train = params.model, params.train
    if train.losses.consistency == 0:
        yield ("flow.", "train.consistency."), "train.losses.consistency is 0"
    if train.fallback is None:
        yield ("train.fallback_clips",), "train.fallback is null"
    if train.schedule != "milestones":
        yield ("train.milestones", "train.gamma"), f"train.schedule is {train.schedule}"
    if not model.short_stream:
        keys = ("model.cross_attention", "train.losses.intersection", "train.losses.ambiguous")
        yield keys, "model.short_stream is false"
    if not model.cross_attention:
        yield ("model.cross_attention_",), "model.cross_attention is false"
    if not (colour := train.augmentation.colour).is_on:
        names = type(colour).model_fields.keys() - {"probability", "permutation"}
        why = "train.augmentation.colour.probability is 0"
        yield tuple(f"train.augmentation.colour.{name}" for name in names), why


def without_unread(values: dict[str, Any], params: Params, prefix: str = "") -> dict[str, Any]:
    """Return nested values of params.yaml without those that `unread_by_training` names."""
    unread = tuple(key for keys, _ in unread_by_training(params) for key in keys)
    return {
        key: without_unread(value, params, f"{prefix}{key}.") if isinstance(value, dict) else value
        for key, value in values.items()
        if not f"{prefix}{key}".startswith(unread)
    }


def as_stored(params: Params) -> Params:
    """Give fixed values to the unread keys of the two sections that a model file stores."""
    read = without_unread(params.model.model_dump(), params, "model.")
    model = params.model.model_copy(
        update={k: v for k, v in _SWITCHED_OFF.items() if k not in read}
    )
    own = {model.base: params.pipeline.model_copy(update={"epochs": None})}  # train.epochs has it
    return params.model_copy(update={"model": model, "pipelines": params.pipelines | own})
