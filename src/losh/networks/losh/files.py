"""The format of our model files, without any network: safetensors with JSON in the metadata."""

import json
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import torch
from pydantic import ValidationError
from safetensors import SafetensorError, safe_open
from safetensors.torch import save_file
from torch import Tensor, nn

from losh.core.configuration import base_names, parameters_class
from losh.core.params import ModelParams, PipelineParams
from losh.core.params.section import Section, explain
from losh.core.runtime.files import atomic_write, is_file, note_read
from losh.core.runtime.limits import check_size
from losh.errors import UserError
from losh.networks.losh.header import MAX_BYTES, METADATA, config_in

FORMAT = 10
"""The configuration's `format`; see docs/reference/upgrading.md."""
FROZEN = "frozen_encoders"
_ALIASES = "aliases"
"""Each further name of a shared weight -> the name that it is stored under."""
_SPARE_WEIGHTS = 50_000_000
"""What a network may have beyond twice its file's. So small a misfit is built, and then named."""
ADVICE = (
    "Restore it with `dvc checkout`, or make it with `dvc repro train` or `losh import-checkpoint`"
)
OWN_WEIGHTS = (
    "Make a model file of your own weights by losh.build_network, load_state_dict and "
    "losh.save_network (docs/design.md#bring-your-own-weights)"
)


def write_stored(
    path: Path, model: nn.Module, config: dict[str, Any], weights: dict[str, Tensor] | None = None
) -> None:
    """Write the weights and a configuration of JSON values; equal ones give equal bytes."""
    weights = model.state_dict() if weights is None else weights
    aliases = _aliases(weights)
    # One metadata key: safetensors writes several in random order.
    config = config | {"format": FORMAT, _ALIASES: aliases}
    metadata = {METADATA: json.dumps(config, sort_keys=True)}
    state = {k: x.detach().cpu().contiguous() for k, x in weights.items() if k not in aliases}
    seen = set()
    for name, value in state.items():  # safetensors refuses tensors that share memory
        if (storage := value.untyped_storage().data_ptr()) in seen:
            state[name] = value.clone()
        seen.add(storage)
    with atomic_write(path) as part:
        save_file(state, part, metadata)


def _aliases(weights: dict[str, Tensor]) -> dict[str, str]:
    """Map each further name of a tensor to its name in the part that has the most weights.

    So a wrapped network stays whole under its own names, for those who read the file themselves.
    """
    parts = {name: tuple(name.split(".")[:2]) for name in weights}
    sizes, first, stored = Counter(parts.values()), dict[tuple[Any, ...], str](), {}
    for name in sorted(weights, key=lambda name: -sizes[parts[name]]):
        x = weights[name]
        stored[name] = first.setdefault(
            (x.device, x.data_ptr(), x.dtype, x.shape, x.stride()), name
        )
    return {name: other for name, other in stored.items() if other != name}


def read_stored(
    path: Path, weights: bool = True, mapped: bool = False
) -> tuple[dict[str, Any], dict[str, Tensor]]:
    """Return a file's configuration as it was written, and its weights; see `read_model_file`."""
    if not is_file(path):
        note_read(path)  # it counts once it appears
        raise UserError(f"{path} is missing", ADVICE)
    with path.open("rb") as raw:
        length, first = int.from_bytes(raw.read(8), "little"), raw.read(1)
    if first == b"{" and length < path.stat().st_size:  # else it is no safetensors file
        check_size(f"the header of {path}", length, MAX_BYTES)
    try:
        with safe_open(path, "pt", backend="mmap" if mapped else "pread") as file:
            if METADATA not in (file.metadata() or {}):
                raise UserError(f"{path} is not a LoSh model file (only weights)", OWN_WEIGHTS)
            config = config_in(file, path)
            if config.get("format", FORMAT) > FORMAT:
                raise UserError(f"{path} has the newer format {config['format']}", "Upgrade LoSh")
            read = ((name, file.get_tensor(name)) for name in list(file.keys()) if weights)
            # A clone is aligned alike in every run; the last bits of a product can depend on that.
            state = {name: x if mapped else x.clone() for name, x in read}
            aliases = config.pop(_ALIASES, {})
            state |= {name: state[stored] for name, stored in aliases.items() if weights}
    except (SafetensorError, KeyError, AttributeError, TypeError, ValueError) as error:
        raise not_ours(path, error) from None
    return config, state


def require_filled(path: Path, state: Mapping[str, Tensor], build: Callable[[], nn.Module]) -> None:
    """Refuse a header that describes far more than the file's weights can fill.

    The weights of `build()` are counted on the meta device, where they take no memory.

    Raises:
        UserError: they are far more than `state`, the weights of the file at `path`.
    """
    try:
        with torch.device("meta"):
            described = _size(build().state_dict(keep_vars=True))
    except Exception:  # a library may need real tensors; the real build repeats any other error
        return
    if described > 2 * (held := _size(state)) + _SPARE_WEIGHTS:
        raise UserError(
            f"{path} describes a network of {described:,} weights, but holds only {held:,}",
            "Its header is damaged or was edited: restore the file",
        )


def _size(state: Mapping[str, Tensor]) -> int:
    return sum(x.numel() for x in set(state.values()))


def sections_of(config: dict[str, Any]) -> tuple[ModelParams, PipelineParams]:
    """Return the checked `model` section of a configuration and that of its base pipeline.

    Loss weights are not checked, since no prediction depends on them: those that the code does not
    know are dropped, and those that the file lacks get their default, or 0.
    """
    params = ModelParams.model_validate(config["model"])
    if params.base not in base_names():
        raise KeyError(f"unknown base pipeline {params.base}; known: {', '.join(base_names())}")
    schema, pipeline = parameters_class(params.base), config["pipeline"]
    losses = field.annotation if (field := schema.model_fields.get("losses")) else None
    if isinstance(losses, type) and issubclass(losses, Section) and isinstance(pipeline, dict):
        stored = pipeline.get("losses") or {}
        weights = {
            name: stored.get(name, 0.0)
            for name, weight in losses.model_fields.items()
            if name in stored or weight.is_required()
        }
        pipeline = pipeline | {"losses": losses.model_construct(**weights)}
    return params, schema.model_validate(pipeline)


def other_parameters(path: Path, config: dict[str, Any], error: ValidationError) -> UserError:
    """Make the error about a file whose configuration `sections_of` refuses, naming the keys."""
    section = "model" if error.title == ModelParams.__name__ else config["model"]["base"]
    kind = error.errors()[0]["type"]
    places = (fault["loc"] for fault in error.errors() if fault["type"] == kind)
    keys = ", ".join(".".join(map(str, (section, *place))) for place in places)
    if kind == "missing":
        return UserError(
            f"{path} was trained without {keys}, which this code requires",
            "Give each new parameter a default in its class: the value that keeps the old network",
        )
    if kind == "extra_forbidden":
        what = f"was trained with {keys}, which this code does not have"
    else:
        what = f"has a value that this code refuses ({explain(error, section)})"
    return UserError(f"{path} {what}", "Use the branch or release that trained it")


def not_ours(path: Path, error: Exception) -> UserError:
    """Make the error about a file that is no model file."""
    return UserError(f"{path} is not a LoSh model file ({str(error).splitlines()[0]})", ADVICE)
