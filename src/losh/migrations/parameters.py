"""Translate parameters of earlier formats, which are recognised by their keys.

A key that was only added needs nothing here: its default in the schema has the earlier meaning.
"""

import copy
from typing import Any

MTTR_SIZES = (
    *("d_model", "num_heads", "ffn_dim", "dropout"),
    *("encoder_layers", "decoder_layers", "num_queries", "kernel_dim"),
)
"""Keys of the section mttr that format 1 has in `model`."""
MTTR_LOSSES = ("reference", "focal", "dice", "no_object", "encoder_reference", "mask_stride")
"""Keys of mttr.losses that format 1 has in `train.losses`."""
FIXED_IN_FORMAT_1: dict[str, dict[str, Any]] = {
    "train": {"last_batch": "drop", "resize_filter": "area", "backbone_frozen_stages": 0},
    "evaluate": {"precision": "auto", "order": "window"},
}
RETIRED = (("train", "pseudo_clips"), ("evaluate", "checkpoint"))


def earlier_format(values: Any) -> int | None:
    """Return 1 or 2 if parameters, or a recipe's part of them, have keys of that format."""
    sizes, losses = _section(values, "model"), _section(values, "train", "losses")
    if (sizes.keys() & MTTR_SIZES or losses.keys() & MTTR_LOSSES) and "mttr" not in values:
        return 1
    return 2 if any(key in _section(values, name) for name, key in RETIRED) else None


def translate(values: Any) -> tuple[Any, list[str]]:
    """Return a whole params.yaml's values in the current format, and a phrase for each change.

    `values` is not changed. Wrong values pass: the schema reports them.
    """
    version = earlier_format(values)
    if version is None:
        return values, []
    values = copy.deepcopy(values)
    train = _section(values, "train")
    changes = _from_format_1(values) if version == 1 else []
    checkpoint = _section(values, "evaluate").get("checkpoint")
    if checkpoint is not None:
        del values["evaluate"]["checkpoint"]
        train.update(start_from=checkpoint, start_without=[], epochs=0)
        changes.append("evaluate.checkpoint is train.start_from with train.epochs 0")
    retired = [(name, key) for name, key in RETIRED if key in _section(values, name)]
    for name, key in retired:
        del values[name][key]
    if retired:
        changes.append(f"retired and ignored: {', '.join(map('.'.join, retired))}")
    if _section(train, "losses").get("consistency") and _consistency_is_idle(train):
        train["losses"]["consistency"] = 0.0
        changes.append("train.losses.consistency is 0, since all that it trains is frozen")
    return values, changes


def _from_format_1(values: dict[str, Any]) -> list[str]:
    model, train = _section(values, "model"), _section(values, "train")
    losses = _section(train, "losses")
    values["mttr"] = {key: model.pop(key) for key in MTTR_SIZES if key in model}
    values["mttr"]["losses"] = {key: losses.pop(key) for key in MTTR_LOSSES if key in losses}
    for name, fixed in FIXED_IN_FORMAT_1.items():
        for key, value in fixed.items():
            _section(values, name).setdefault(key, value)
    changes = ["MTTR's sizes and losses are in the section mttr"]
    backbone = _section(model, "backbone")
    if backbone.get("checkpoint") == "embedded":
        backbone.setdefault("motion_channels", 32)
        changes.append("the embedded backbone has other weights, with a motion branch")
    match train:
        case {"schedule": "milestones", "epochs": int(epochs), "milestones": [*milestones]}:
            reached = [n for n in milestones if not isinstance(n, int) or n <= epochs]
            if reached != milestones:
                train["milestones"] = reached
                changes.append("train.milestones after the last epoch are left out")
    return changes


def _consistency_is_idle(train: dict[str, Any]) -> bool:
    """Whether that loss reaches no trained weight, which formats 1 and 2 allow."""
    try:
        frozen = max(train["consistency"]["levels"]) < train["backbone_frozen_stages"]
        return frozen or train["backbone_learning_rate"] == 0
    except KeyError, TypeError, ValueError:
        return False


def _section(values: Any, *path: str) -> dict[str, Any]:
    """Return the mapping at `path`, or an empty one where there is none."""
    for key in path:
        values = values.get(key) if isinstance(values, dict) else None
    return values if isinstance(values, dict) else {}
