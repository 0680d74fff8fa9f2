"""What a model file says of itself, read without importing torch."""

import re
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import BaseModel, Field, StrictInt, ValidationError, field_validator
from safetensors import SafetensorError, safe_open

from losh.core.configuration import base_names
from losh.core.dotted import flat
from losh.core.params.section import Scale, Side, explain
from losh.core.runtime.user_files import parse_json
from losh.errors import UserError

METADATA = "losh"
CHOOSES_FOR = "chooses_for"
"""Only a chooser's file has this key: it names the model whose candidates the chooser reads."""
FINE_TUNED = "fine_tuned"
"""True in the file of a training that started from another file."""
SHORT_TEXT_MODE = "short_text_mode"
"""The training's `short_text.mode`, if known."""
FALLBACK = "fallback"
"""Only a file of `train.fallback` has this key: the subjects, and the model for all others."""
SCALES = "scales"
"""Beside FALLBACK: `Predictor.scales`, if any."""
TOKENIZER = "tokenizer"
"""`TextEncoder.tokenizer_files`. A file without them only names its tokenizer."""
GIVEN_MASKS = "given_masks"
"""Only a file without weights has it: the masks' `path`, whether `whole_videos` are scored, and
optionally the masks' `digest`."""
TEXT_CONFIG = "text_encoder_config"
"""Hugging Face's configuration of the text encoder; empty for SigLIP, and None for a base's own."""
ORIGINS = "origins"
"""The `origin` of `backbone` and `text_encoder`, where it is known."""
LEARNT = "learnt_from"
"""The sorted `footage` of the videos that it or its start was trained on, where any is known."""
PROBE = "probe"
"""The network's output for fixed inputs, if it was recorded; see probe.py."""
_DAMAGED = "It is damaged or was edited: restore the file"
MAX_BYTES, MAX_VALUES = 100_000_000, 10_000_000
"""Of a header. The first is safetensors' own limit; large tokenizers take half of it."""
_MOST_LAYERS, _MOST_PARTS = 1_000, 100_000
"""Of a text encoder's layers, and its labels and the like; transformers makes objects of each."""


class _Video(BaseModel, strict=True):
    shape: list[int]
    outputs: list[list[float]]


class _Probe(BaseModel, strict=True):
    outputs: list[list[float]]
    weights: int
    video: _Video | None = None


class _Header(BaseModel, strict=True):
    """The types and bounds of a configuration; `sections_of` checks inside its two sections."""

    format: int = 0
    model: dict[str, Any] = {}
    pipeline: dict[str, Any] = {}
    window: int = Field(default=1, ge=1, le=64)
    short_side: Side = 32
    long_side: Side = 32
    resize_filter: Literal["area", "pil_bilinear"] = "area"
    scales: list[Annotated[tuple[StrictInt, StrictInt, Scale | None], Field(strict=False)]] = []
    datasets: dict[str, Any] | None = None
    aliases: dict[str, str] = {}
    frozen_encoders: dict[str, str] = {}
    imported: dict[str, Any] = {}
    origins: dict[str, str] = {}
    learnt_from: list[str] = []
    probe: _Probe | None = None
    text_encoder_config: dict[str, Any] | None = None

    @field_validator("text_encoder_config")
    @classmethod
    def _has_few_parts(cls, config: dict[str, Any] | None) -> dict[str, Any] | None:
        for key, value in flat(config or {}).items():
            name = key.rpartition(".")[2]
            most = _MOST_LAYERS if re.search("layer|group|block|network", name) else _MOST_PARTS
            if re.search("^num_|^n_|_num$", name) and isinstance(value, int) and value > most:
                raise ValueError(f"{TEXT_CONFIG}.{key:.100} is above the limit of {most:,}")
        return config


def config_in(file: safe_open, path: Path) -> dict[str, Any]:
    """Return the configuration of the open model file at `path`.

    Raises:
        UserError: it is too large, nested too deeply, or has a value that params.yaml could not.
        KeyError, TypeError, ValueError: the file has none.
    """
    text = (file.metadata() or {})[METADATA]
    if sum(map(text.count, ",[{")) > MAX_VALUES:
        raise UserError(f"{path} has a header above the limit of {MAX_VALUES:,} values", _DAMAGED)
    config = {**parse_json(text, path)}
    try:
        _Header.model_validate(config)
    except ValidationError as error:
        raise UserError(f"{path} has a wrong header ({explain(error)})", _DAMAGED) from None
    return config


def config_of(path: Path) -> dict[str, Any]:
    """Return a model file's configuration, or nothing: loading says what is wrong with it."""
    faults = OSError, SafetensorError, KeyError, TypeError, ValueError, UserError
    with suppress(*faults), safe_open(path, "np") as file:
        return config_in(file, path)
    return {}


def learnt_by(path: Path | None) -> set[str]:
    """Return the `LEARNT` of a model file; nothing without a file."""
    return {*config_of(path).get(LEARNT, ())} if path else set()


def learnt_entry(footage: Collection[str]) -> dict[str, list[str]]:
    """Return `LEARNT` as a part of a configuration, or nothing."""
    return {LEARNT: sorted(footage)} if footage else {}


def zero_shot_name(config: dict[str, Any]) -> str:
    """Return the zero-shot model that a file stands for or chooses for; empty for a network."""
    return config.get("zero_shot_model") or config.get(CHOOSES_FOR, "")


def is_zero_shot_file(path: Path) -> bool:
    """Whether a file has a `zero_shot_name` or a fallback. Loading says what is wrong with it."""
    config = config_of(path)
    return bool(zero_shot_name(config)) or FALLBACK in config


def require_window(config: dict[str, Any], window: int) -> None:
    """Refuse, by a UserError, to score a model file on windows of another length than its own."""
    own = config["window"]
    if own == window:
        return
    what, advice = f"the model was trained with {own}", f"Set frames.window to {own}"
    if "imported" in config:
        how = "" if config["imported"].get("window") else ", which was only assumed"
        what = f"the checkpoint was imported with {own}{how}"
        advice += (
            f", or, if it was trained with {window}, import it again by "
            f"`losh import-checkpoint --window {window}`"
        )
    raise UserError(f"frames.window is {window}, but {what}", advice, {"frames.window": own})


def require_base_code(path: Path | None, config: dict[str, Any]) -> None:
    """Refuse, by a UserError, a model file whose base is not in this package."""
    base = model.get("base") if isinstance(model := config.get("model"), dict) else None
    if isinstance(base, str) and base not in base_names():
        raise UserError(
            f"{path} is a model of the base {base}, whose code is missing",
            f"Use a clone that has the folder src/losh/bases/{base}",
        )


def require_base(path: Path | None, config: dict[str, Any], base: str) -> None:
    """Refuse, by a UserError, to score the file of `train.start_from` under another base's name."""
    require_base_code(path, config)
    if (own := config["model"].get("base", base)) != base:
        raise UserError(
            f"train.start_from: {path} is a model of {own}, and model.base is {base}",
            f"Set model.base to {own}",
            {"model.base": own},
        )
