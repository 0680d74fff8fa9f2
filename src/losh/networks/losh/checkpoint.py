"""Build LoSh from params.yaml or from our model file: safetensors with the configuration inside.

The file's metadata has the one key `losh`: JSON of the configuration (its sections `model` and
`pipeline` build the model) and of the text encoder's Hugging Face configuration. So a model
rebuilds without flags and without a download. The text encoder's weights are in the file even where
they were frozen. So is its tokenizer; a file without one loads that of `model.text_encoder`.

DINOv2 and SigLIP are the exception: the file only names them, with a commit or a folder's digest.
A user's base is built by its own code, which may fetch more.
"""

import json
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

from pydantic import ValidationError
from torch import Tensor, nn

from losh.core.dotted import value_at
from losh.core.params import ModelParams, PipelineParams
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hub import explained, failed_model
from losh.core.runtime.state_dicts import _uncompiled
from losh.errors import UserError
from losh.migrations.model_files import match_cross_blocks
from losh.migrations.model_headers import translate_config
from losh.networks.backbones.weights import few_of, misfits
from losh.networks.losh.contract import RVOSPipeline
from losh.networks.losh.files import (
    ADVICE,
    FROZEN,
    not_ours,
    other_parameters,
    read_stored,
    require_filled,
    sections_of,
    write_stored,
)
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.header import (
    CHOOSES_FOR,
    LEARNT,
    ORIGINS,
    PROBE,
    TEXT_CONFIG,
    TOKENIZER,
    require_base_code,
)
from losh.networks.losh.losh import LoSh
from losh.networks.losh.own_encoders import OwnTextEncoder
from losh.networks.losh.probe import computes_otherwise, embedded_record, record_of
from losh.networks.losh.text_encoder import TextEncoder
from losh.networks.pretrained.frozen.named import identities

COMPILED = "_orig_mod"
"""Where `torch.compile` keeps a module."""


def pipeline_class(base: str) -> type[RVOSPipeline]:
    """Import a base pipeline's class by the name of its folder."""
    return import_module(f"losh.bases.{base}.network").Pipeline


def build_model(
    params: ModelParams, pipeline: PipelineParams, text_encoder: TextEncoder | None = None
) -> LoSh:
    """Build a model; only backbone and text encoder have pretrained weights.

    Args:
        params: the `model` section.
        pipeline: the section of the base pipeline that `params.base` names.
        text_encoder: used as it is; None: the one that `params.text_encoder` names.

    Raises:
        UserError: weights that are named but cannot be found or do not fit.
    """
    network = pipeline_class(params.base).variant(pipeline)
    try:
        return LoSh(network(pipeline, params, text_encoder), params)
    except OSError as error:
        if not (name := failed_model(error)):
            raise
        try:
            with explained(name):
                raise
        except UserError as cause:
            raise UserError(f"the base {params.base} loads a model of the hub: {cause}") from None


def model_from(config: dict[str, Any]) -> LoSh:
    """Build a model of a saved configuration with fresh weights; only frozen ones are fetched.

    Args:
        config: `model` and `pipeline` (the sections of params.yaml) and `text_encoder_config`
            (Hugging Face's).
    """
    params, pipeline = sections_of(config)
    require_same_encoders(config, params)
    text_encoder = None
    if config[TEXT_CONFIG] is not None:
        text_encoder = pipeline_class(params.base).make_text_encoder(params, config[TEXT_CONFIG])
    # The weights come from the file; what the backbone started from may be gone.
    return build_model(without_backbone_weights(params), pipeline, text_encoder)


def without_backbone_weights(params: ModelParams) -> ModelParams:
    """Return the section with a backbone of random weights, unless that is a frozen encoder."""
    if params.backbone.is_frozen:
        return params
    backbone = params.backbone.model_copy(update={"checkpoint": None})
    return params.model_copy(update={"backbone": backbone})


def changed_encoders(config: dict[str, Any], params: ModelParams) -> dict[str, str]:
    """Return key -> identity of a model file's frozen encoders that `params` no longer name."""
    found = identities(params) if FROZEN in config else {}
    return {key: one for key, one in config.get(FROZEN, {}).items() if found.get(key) != one}


def require_same_encoders(config: dict[str, Any], params: ModelParams) -> None:
    """Refuse, by a UserError, other frozen encoders than a model file was trained on."""
    for key, identity in config.get(FROZEN, {}).items():
        name = value_at({"model": params.model_dump()}, key)
        if (
            "@" not in identity
            and isinstance(name, str)
            and not resolve_in_repo(Path(name)).is_dir()
        ):
            raise UserError(
                f"the model needs the folder {name}, with the frozen encoder that it was trained "
                f"on ({key}). Its file does not hold those weights",
                "Copy or link that folder there",
            )
    for key, identity in changed_encoders(config, params).items():
        raise UserError(
            f"{key} is not the frozen encoder that the model file was trained on ({identity})",
            "Restore that encoder, or train again",
        )


def save_model(
    path: Path,
    model: LoSh,
    config: dict[str, Any],
    weights: dict[str, Tensor] | None = None,
    probe: bool = True,
) -> None:
    """Write the weights and the configuration that rebuilds them.

    The same model and configuration give the same bytes.

    Args:
        config: JSON values; `config["model"]` is the `model` section of params.yaml, and
            `config["pipeline"]` that of the base pipeline.
        weights: written in place of the model's `state_dict`.
        probe: record what this code computes with the weights, for `load_model` to compare.
    """
    encoder = model.text_encoder
    origins = {"backbone": model.base.backbone.origin, "text_encoder": encoder.origin}
    optional = {
        FROZEN: identities(sections_of(config)[0]),
        ORIGINS: {part: origin for part, origin in origins.items() if origin},
        TOKENIZER: encoder.tokenizer_files,
    }
    whole = {**config, TEXT_CONFIG: text_config(encoder)}
    whole |= {key: value for key, value in optional.items() if value}
    whole.pop(PROBE, None)
    weights = model.state_dict() if weights is None else weights
    state = _uncompiled(weights)
    # Not `model` itself: its device, precision, hooks and wrappers are no part of the file.
    if probe and (record := record_of(partial(_rebuilt, whole, state), state)):
        whole[PROBE] = record
    write_stored(path, model, whole, weights)


def _rebuilt(config: dict[str, Any], state: dict[str, Tensor]) -> LoSh:
    """Build a model in eval mode, with copies of the weights and without a tokenizer."""
    model = model_from(config)
    match_cross_blocks(model, state)
    _fill(model, state, may_assign=False)
    return model.eval()


def read_model_file(
    path: Path, weights: bool = True, mapped: bool = False
) -> tuple[dict[str, Any], dict[str, Tensor]]:
    """Return the configuration and the weights of a model file, without building a model.

    Args:
        weights: False: the configuration alone, which takes no time.
        mapped: the weights take no memory until they are read, but change with the file.

    Raises:
        UserError: a missing file, one that is not a LoSh model file, or one of a newer format.
    """
    config, state = read_stored(path, weights, mapped)
    return translate_config(config), _uncompiled(state)


def _named_as_in(model: nn.Module, state: dict[str, Tensor]) -> dict[str, Tensor]:
    """Give the weights of `read_model_file` their names in a model with compiled layers."""
    names = _uncompiled({name: name for name in model.state_dict()})
    return {names.get(name, name): x for name, x in state.items()}


def load_model(
    path: Path, tokenizer: bool = True, same_code: bool = False
) -> tuple[LoSh, dict[str, Any]]:
    """Rebuild a model, on the CPU and in eval mode, with the configuration it was saved with.

    Args:
        tokenizer: also load the text encoder's tokenizer.
        same_code: refuse a network that computes something else than when it was saved.

    Raises:
        UserError: a missing file, one that is not a LoSh model file, one whose weights do not fit
            its own configuration, no tokenizer, or see `same_code`.
    """
    config, state = read_model_file(path, mapped=True)
    if CHOOSES_FOR in config:
        raise UserError(
            f"{path} chooses among the candidates of {config[CHOOSES_FOR]}, and reads no frames",
            "Name it in zero_shot.chooser, or load it by losh.load",
        )
    require_base_code(path, config)
    try:  # only the reading: an error in a network's own code keeps its traceback
        (params, _), _ = sections_of(config), config[TEXT_CONFIG]
    except ValidationError as error:
        raise other_parameters(path, config, error) from None
    except KeyError as error:
        raise not_ours(path, error) from None
    if not params.has_own_base:  # a user's code may need real tensors, or keep what it builds
        require_filled(path, state, partial(model_from, config))
    model = model_from(config)
    match_cross_blocks(model, state)
    if faults := misfits(model.state_dict(keep_vars=True), _named_as_in(model, state)):
        raise UserError(
            f"{path}: weights do not fit the configuration in it: {few_of(faults)}",
            "If the network's code has changed, use the code that trained it, or fine-tune it by "
            "train.start_from and train.start_without. Otherwise restore the file",
        )
    if _fill(model, state):
        # Weights that stay mapped would change with the file. Only now are they read for good,
        # since the random ones have left the memory.
        now, state = read_model_file(path)
        if json.dumps(now) != json.dumps(config):  # as text, since NaN equals nothing
            raise UserError(f"{path} was replaced while it was loaded", "Run the command again")
        _fill(model, state)
    # A pass through a user's network may leave a state in it, or meet tensors that it drew.
    probed = partial(_rebuilt, config, state) if params.has_own_base else model.eval
    record = config.pop(PROBE, None)
    if same_code and not record and params.text_encoder == "embedded":  # as the starts have
        record = embedded_record(state)
    if same_code and record and computes_otherwise(record, probed, state):
        raise UserError(
            f"{path} was saved by code whose network computes something else with these weights",
            "Score its run by `losh score --model NAME`, or check out the code that trained it. To "
            "adapt it to this code, train with it as train.start_from",
        )
    encoder, origins = model.text_encoder, config.get(ORIGINS, {})
    model.base.backbone.origin = origins.get("backbone")
    encoder.origin = origins.get("text_encoder")
    encoder.tokenizer_files = config.pop(TOKENIZER, None)  # megabytes, which nobody wants printed
    config.pop(LEARNT, None)  # likewise; `learnt_by` reads it
    if tokenizer and not isinstance(encoder, FrozenText | OwnTextEncoder):
        _load_tokenizer(path, encoder, config["model"]["text_encoder"])
    return model.eval(), config


def _fill(model: LoSh, state: dict[str, Tensor], may_assign: bool = True) -> bool:
    """Give a model the weights of `read_model_file`; return whether it shares their memory."""
    built, state = model.state_dict(keep_vars=True), _named_as_in(model, state)
    # Assigning spares a copy, but would change which layers share a weight.
    assign = may_assign and all(len({*map(id, x.values())}) == len(x) for x in (built, state))
    if assign:
        state = {name: x.to(built[name].dtype) for name, x in state.items()}
    model.load_state_dict(state, assign=assign)
    return assign


def _load_tokenizer(path: Path, encoder: TextEncoder, name: str) -> None:
    """Give `encoder` the tokenizer that the file at `path` holds, or else the one that it names."""
    if encoder.tokenizer_files:
        try:
            encoder.restore_tokenizer(encoder.tokenizer_files)
        except UserError as error:
            raise UserError(f"{path}: {error}", ADVICE) from None
        return
    try:
        encoder.use_tokenizer(name)
    except UserError as error:
        raise UserError(
            f"{path} holds no tokenizer, and needs that of {error.what}",
            f"Put the encoder's config.json and tokenizer files into a folder {name}",
        ) from None


def text_config(encoder: TextEncoder) -> dict[str, Any] | None:
    """Return Hugging Face's configuration of a text encoder, see `TEXT_CONFIG`.

    Keys that depend on the machine or the library's version are left out.
    """
    if isinstance(encoder, OwnTextEncoder):
        return None
    if isinstance(encoder, FrozenText):
        return {}
    config = encoder.model.config.to_diff_dict()
    left_out = ("_name_or_path", "transformers_version", "architectures", "dtype")
    return {key: value for key, value in config.items() if key not in left_out}
