"""The row `pretrained`: losh_sam2 without training, on the sentences and frames of the others.

It runs as in `losh predict`, and once for all seeds, bases and settings of the training.
"""

from contextlib import suppress
from typing import Any

from pydantic import ValidationError

from losh.core.dotted import flat, with_values
from losh.core.params import ZeroShotParams
from losh.core.runtime.hashes import fingerprint
from losh.experiments.identity import normalised

ROW, MODEL = "pretrained", "losh_sam2"
NAME = f"ablation-{ROW}"
READ = ("datasets.", "frames.", "short_text.", "zero_shot.", "evaluate.candidates", "trial")
"""Beginnings of the keys that can change its scores."""
_START = "train.start_from"
_OF_A_NETWORK = ("train.start_without", "evaluate.epoch", "evaluate.refine", "evaluate.chooser")


def is_row(name: str, values: dict[str, Any]) -> bool:
    """Whether an experiment with this name and these values, by dotted key, is that row."""
    return name.startswith(NAME) and values.get(_START) == MODEL


def settings(values: dict[str, Any]) -> dict[str, Any]:
    """Return what the row sets, given the values of a params.yaml; both by dotted key."""
    found: dict[str, Any] = {_START: MODEL, "train.epochs": None}
    for key in filter(values.get, _OF_A_NETWORK):
        found[key] = [] if isinstance(values[key], list) else None
    section = {key: value for key, value in values.items() if key.startswith("zero_shot.")}
    with suppress(ValidationError):  # the stage check says what is wrong
        own = ZeroShotParams.model_validate(with_values({}, section).get("zero_shot", {}))
        filled = own.for_own_video()
        found |= {f"zero_shot.{key}": x for key, x in filled if x != getattr(own, key)}
    return found


def parameters(values: dict[str, Any]) -> str:
    """Digest what the row reads of a params.yaml's values, by dotted key."""
    whole = flat(normalised(values | settings(values)))
    read = {key: x for key, x in whole.items() if key.startswith(READ) and x is not None}
    return fingerprint(MODEL, read)[:8]
