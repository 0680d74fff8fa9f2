"""Give a new model the weights of `train.start_from`, or say why they do not fit."""

import shlex
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from losh.core.dotted import as_options
from losh.core.params import Params
from losh.core.params.start import EMBEDDED_RECIPES
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.state_dicts import largest_parts
from losh.errors import Settings, UserError
from losh.migrations.model_files import match_cross_blocks
from losh.networks.backbones.backbone import Backbone
from losh.networks.backbones.weights import checkpoint_identity
from losh.networks.losh.checkpoint import _named_as_in, changed_encoders, read_model_file
from losh.networks.losh.header import ORIGINS, TOKENIZER, require_base_code
from losh.networks.losh.losh import LoSh
from losh.networks.losh.own_encoders import OwnBackbone
from losh.networks.losh.text_encoder import TextEncoder
from losh.networks.pretrained.weights import is_at_hand

PARTS_OF_LOSH = ("cross_blocks", "cross_after", "base.backbone.motion")
"""Parts that only one of model and file may have: parameters switch them on or off."""
_OBJECT_SCORE = "base.backbone.object_score"
_SWITCHED = (*PARTS_OF_LOSH, "base.hsa", "base.correction_head", _OBJECT_SCORE)
"""With those that SAMWISE's pretraining lacks."""
ADVICE = "Set the parameters of that file, or start from another"
_EMBEDDED_TITLE = "the embedded SgMg without LoSh (recipe {})"
_BACKBONE, _TEXT = "base.backbone", "base.text_encoder"
_CHECKPOINT, _ENCODER = "model.backbone.checkpoint", "model.text_encoder"
_NO_START: Settings = {"train.start_from": None, "train.start_without": []}
_MOTION = "model.backbone.motion_channels"


def start_file(params: Params) -> Path | None:
    """Return the model file that `train.start_from` names; None if no file is started from.

    The embedded one does not count after an `embedded_misfit`.
    """
    return None if embedded_misfit(params) else params.train.start.file


def embedded_misfit(params: Params) -> str | None:
    """Name the embedded start's base or width, if the model has another and so can use no layer."""
    changes = _embedded_changes(params)
    keys = ("model.base", f"{params.model.base}.d_model")
    return next((f"{key} {changes[key][0]}" for key in keys if key in changes), None)


def start_remarks(params: Params) -> dict[str, str]:
    """Return what metrics/train.json says of an embedded start that does not fit as a whole."""
    if misfit := embedded_misfit(params):
        return {"dropped_start": misfit}
    had = [f"{key} {there}" for key, (there, _) in _embedded_changes(params).items()]
    return {"partial_start": ", ".join(had)} if had else {}


def _embedded_changes(params: Params) -> dict[str, tuple[Any, Any]]:
    """Return the `_changes` against the embedded start, if it is named and training follows."""
    start = params.train.start
    if not (start.is_embedded and start.file) or params.train.epochs == 0:
        return {}
    return _changes(read_model_file(start.file, weights=False)[0], params)


def _without_other_encoders(params: Params, changed: Collection[str]) -> Params:
    """Add the backbone and the text encoder to `train.start_without`, if `changed` keys are theirs.

    A user who names parts of a resized backbone there wants the rest of it.
    """
    without = list(params.train.start_without)
    is_resized = any(key.startswith("model.backbone.") for key in changed)
    has_parts = any(_is_of(part, [_BACKBONE]) for part in without)
    if _CHECKPOINT in changed or "model.backbone.name" in changed or (is_resized and not has_parts):
        without.append(_BACKBONE)
    if _ENCODER in changed:
        without.append(_TEXT)
    return _starting_without(params, without)


def _starting_without(params: Params, without: list[str]) -> Params:
    train = params.train.model_copy(update={"start_without": without})
    return params.model_copy(update={"train": train})


def load_start(
    model: LoSh, params: Params, keeps_fitting: bool = False
) -> tuple[list[str], set[str]]:
    """Load the weights of `train.start_from` into `model`, without `train.start_without`.

    This includes backbone and text encoder, which a pretraining may have changed (published).
    Where parameters differ from an embedded start's, it gives the weights that still fit.

    Args:
        keeps_fitting: leave out only those parts of `start_without` that do not fit.

    Returns:
        Lines that say which weights were loaded, which were left out, and which start afresh; and
        the names of the last.

    Raises:
        UserError: the file cannot be read or is of another base; it would replace pretrained
            weights that it was not made from; a part is new, gone or resized, and
            `start_without` does not name it; or a name there is of no part.
    """
    resized = _embedded_changes(params)
    fresh = _sources_of_the_rest(model, set(model.state_dict()), params)[1]
    if misfit := embedded_misfit(params):
        if params.model.has_own_base:
            return [f"note: the embedded start has {misfit}, so it is not used"], fresh
        options = as_options({key: here for key, (_, here) in resized.items()})
        return [
            f"note: the embedded start has {misfit}, so this model trains without it. That takes "
            "more clips and steps than the quick default has: `losh recipe moving_shapes`, then "
            f"`dvc exp run {options}`"
        ], fresh
    if (path := params.train.start.file) is None:
        return [], fresh
    config, state = read_model_file(path)
    require_base_code(path, config)
    state = _named_as_in(model, state)
    if isinstance(model.base.backbone, OwnBackbone) and "model" in config:  # it reads no parameter
        config["model"]["backbone"] = params.model.backbone.model_dump()
    params = _without_other_encoders(params, resized)
    fitting = partial(_fitting_weights, model, path, config, state, bool(resized))
    listed = params.train.start_without
    if keeps_fitting:
        names = state.keys() | model.state_dict().keys()
        params = _starting_without(params, [part for part in listed if _has(names, part)])
        for part in listed:
            fewer = _starting_without(params, [x for x in params.train.start_without if x != part])
            with suppress(UserError):
                fitting(fewer)
                params = fewer
    taken, without, sizes = fitting(params)
    model.load_state_dict(taken, strict=False)
    rest, fresh = _sources_of_the_rest(model, model.state_dict().keys() - taken.keys(), params)
    backbone = model.base.backbone
    if not (_is_of(_BACKBONE, without) or isinstance(backbone, OwnBackbone)):
        is_verified = params.pipeline.needs_sam2 and backbone.origin
        backbone.origin = is_verified or _backbone_origin(config)
        if any(_is_of(name, [_OBJECT_SCORE]) for name in fresh):
            raise UserError(
                f"neither {path} nor {_CHECKPOINT} gives SAM 2's object score, which no loss "
                "trains: it would empty masks at random",
                "Name the SAM 2 that the file was made from, or set samwise.object_score to false",
                {_CHECKPOINT: params.model.backbone.own_weights},
                {"samwise.object_score": False},
            )

    recipe = EMBEDDED_RECIPES.get(str(params.train.start.name))
    title = _EMBEDDED_TITLE.format(recipe) if recipe else path
    share = f", {len(taken)} of its {len(state)} weights" if len(taken) < len(state) else ""
    notes = [f"train: starts from {title}{share}"]
    if sizes:
        notes.append(f"train: it was trained with {sizes}")
    if left_out := state.keys() - taken.keys():
        notes.append(f"train: left out of it: {_summary(left_out)}")
    if ignored := [part for part in listed if part not in without]:
        notes.append(
            f"note: train.start_without is ignored for {', '.join(ignored)}, since the file fits "
            "there. To leave them out, name it in train.start_from, and call losh.build_network"
        )
    new = [f"train: newly initialised: {_summary(fresh)}"] if fresh else []
    return notes + rest + new, fresh


def _fitting_weights(
    model: LoSh,
    path: Path,
    config: dict[str, Any],
    state: Mapping[str, Tensor],
    is_resized: bool,
    params: Params,
) -> tuple[dict[str, Tensor], list[str], str]:
    """Return the file's weights to load, the parts to leave out, and the sizes that differ.

    Args:
        is_resized: leave out what does not fit, instead of raising the UserError of `load_start`.
    """
    _require_fitting_parameters(path, config, params)
    _require_same_backbone(path, config, state, model.base.backbone, params)
    _require_same_text_encoder(path, config, state, model.text_encoder, params)
    without = params.train.start_without
    match_cross_blocks(model, [name for name in state if not _is_of(name, without)])
    current = model.state_dict(keep_vars=True)
    changes = _changes(config, params)
    changes = {key: changes[key] for key in changes if key not in (_CHECKPOINT, _ENCODER)}
    sizes = "; ".join(_difference(key, *values) for key, values in changes.items())
    if is_resized:
        without = without + [
            x for parts in _misfits(state, current, without).values() for x in parts
        ]
    # A weight that is left out must not come back under its other name.
    others = _other_names(model, without)
    state, current = (
        {k: x for k, x in weights.items() if _is_of(k, without) or not _is_of(k, others)}
        for weights in (state, current)
    )
    own = {key: there for key, (there, _) in changes.items() if key != _MOTION}
    _require_fitting_weights(path, state, current, without, sizes, own)
    taken = {name: x for name, x in state.items() if name in current and not _is_of(name, without)}
    return taken, without, sizes


def _other_names(model: LoSh, parts: list[str]) -> list[str]:
    """Return the names that the layers and weights of these parts have elsewhere in the model."""
    named = dict(model.named_modules(remove_duplicate=False)) | model.state_dict(keep_vars=True)
    inside = {id(x) for name, x in named.items() if _is_of(name, parts)}
    return [name for name, x in named.items() if id(x) in inside and not _is_of(name, parts)]


def _sources_of_the_rest(
    model: LoSh, names: set[str], params: Params
) -> tuple[list[str], set[str]]:
    """Say which of these weights come from a named encoder; also return the others."""
    notes = []
    for part, key, source in (
        (_BACKBONE, _CHECKPOINT, model.base.backbone.origin and params.model.backbone.checkpoint),
        (_TEXT, _ENCODER, model.text_encoder.origin and params.model.text_encoder),
    ):
        own = {name for name in names if _is_of(name, [part])}
        if source != "embedded":  # published backbones have no motion branch
            own = {name for name in own if not _is_of(name, PARTS_OF_LOSH)}
        if source and own:
            notes.append(f"train: from {key} {source}: {_summary(own)}")
            others = _other_names(model, [part])
            names = {name for name in names - own if not _is_of(name, others)}
    return notes, names


def _changes(config: dict[str, Any], params: Params) -> dict[str, tuple[Any, Any]]:
    """Return key -> (the file's value, that of params.yaml) where the networks differ.

    Keys that only one of them has do not count, since the code may have changed, and neither do
    those of a backbone or text encoder that is left out.
    """
    there = _network(config["model"], config["pipeline"])
    here = _network(params.model.model_dump(), params.pipeline.model_dump())
    return {
        key: (there[key], value)
        for key, value in here.items()
        if there.get(key, value) != value
        and not (
            _is_of(key, ["model.backbone", _ENCODER])
            and _is_of(_TEXT if key == _ENCODER else _BACKBONE, params.train.start_without)
        )
    }


def _network(model: dict[str, Any], pipeline: dict[str, Any]) -> dict[str, Any]:
    """Return the parameters that decide which weights there are, by their keys in params.yaml."""
    base, backbone = model["base"], model["backbone"]
    sizes = ["embed_dim", "depths", "num_heads", "window_size"]
    keys = ["name", *sizes] if backbone["name"] == "video_swin" else ["name"]
    free = ("dropout", "epochs", "losses")
    return {
        "model.base": base,
        **{f"model.backbone.{key}": backbone[key] for key in keys if key in backbone},
        **{f"{base}.{key}": value for key, value in pipeline.items() if key not in free},
        _MOTION: backbone.get("motion_channels", 0),
        _CHECKPOINT: backbone["checkpoint"],
        _ENCODER: model["text_encoder"],
    }


def _leaving_out(params: Params, part: str) -> Settings:
    return {"train.start_without": [*params.train.start_without, part]}


def _ways(params: Params, keeping: Settings, leaving: Settings) -> list[Settings]:
    """Order two fixes. A start that the user has named is kept whole, if that is possible."""
    return [leaving, keeping] if params.train.start.is_embedded else [keeping, leaving]


def _difference(key: str, there: Any, here: Any) -> str:
    return f"{key} {there}, and params.yaml has {here}"


def _require_fitting_parameters(path: Path, config: dict[str, Any], params: Params) -> None:
    """Refuse differences that the weights' shapes would not show."""
    try:
        changes = _changes(config, params)
    except KeyError, TypeError, AttributeError:
        raise UserError(f"train.start_from: {path} holds no network", "Name another") from None
    for key, values in changes.items():
        if params.train.start.is_embedded and not key.startswith("model."):
            continue
        if key in ("model.base", "model.backbone.name") or key.endswith(".num_heads"):
            advice, fixes = ADVICE, [{key: values[0]}, _NO_START]
            if key.startswith("model.backbone."):
                advice += f". To take the rest of it, add {_BACKBONE} to train.start_without"
                there = _network(config["model"], config["pipeline"])
                own = {k: x for k, x in there.items() if _is_of(k, ["model.backbone"])}
                del own[_CHECKPOINT]
                fixes[:1] = _ways(params, own, _leaving_out(params, _BACKBONE))
            raise UserError(
                f"train.start_from: {path} was trained with {_difference(key, *values)}",
                advice,
                *fixes,
            )
    for key, identity in changed_encoders(config, params.model).items():
        part = _TEXT if key == _ENCODER else _BACKBONE
        if not _is_of(part, params.train.start_without):
            raise UserError(
                f"{key} is not the frozen encoder that {path} was trained on ({identity})",
                f"Restore that encoder. To take the rest, add {part} to train.start_without",
                _leaving_out(params, part),
            )


def _require_same_backbone(
    path: Path,
    config: dict[str, Any],
    state: Mapping[str, Tensor],
    backbone: Backbone,
    params: Params,
) -> None:
    """Refuse to put the file's backbone in the place of other pretrained weights."""
    named, without = params.model.backbone, params.train.start_without
    if isinstance(backbone, OwnBackbone) or named.is_frozen or _is_of(_BACKBONE, without):
        return
    if checkpoint_identity(named.checkpoint) in (None, _backbone_origin(config)):
        return
    weights = backbone.state_dict(prefix=f"{_BACKBONE}.")
    shared = weights.keys() & state.keys()
    # SAM 2 is mostly frozen, so its weights tell it under any name.
    if params.pipeline.needs_sam2 and all(torch.equal(state[x], weights[x]) for x in shared):
        return
    keep, keeping = f"set {_CHECKPOINT} to null", dict[str, Any]({_CHECKPOINT: None})
    if any(_is_of(name, [_OBJECT_SCORE]) for name in weights.keys() - shared):
        keep, keeping = "name the SAM 2 that it was made from", {_CHECKPOINT: named.own_weights}
    raise UserError(
        f"{_CHECKPOINT} names {named.checkpoint}, but train.start_from would replace it: "
        f"the backbone of {path} was not made from these weights",
        f"To use them, add {_BACKBONE} to train.start_without. To use the start's backbone, {keep}",
        *_ways(params, keeping, _leaving_out(params, _BACKBONE)),
    )


def _backbone_origin(config: dict[str, Any]) -> str | None:
    """Return `Backbone.origin` of a model file, which may hold only a name."""
    if origin := config.get(ORIGINS, {}).get("backbone"):
        return str(origin)
    if "imported" in config and config["model"]["base"] != "samwise":  # Kinetics or ImageNet
        return "torchvision"
    return checkpoint_identity(config["model"]["backbone"]["checkpoint"])


def _require_same_text_encoder(
    path: Path,
    config: dict[str, Any],
    state: Mapping[str, Tensor],
    encoder: TextEncoder,
    params: Params,
) -> None:
    """Refuse to put the file's text encoder in the place, and behind the tokenizer, of another."""
    ours, theirs = params.model.text_encoder, config["model"]["text_encoder"]
    if encoder.origin is None or _is_of(_TEXT, params.train.start_without):
        return
    if _is_made_from(encoder, ours, config, state):
        return
    if ours == theirs:
        other, keep = "other files of that name", "restore those files"
    else:
        other, keep = theirs, f"set {_ENCODER} to {theirs}"
    if "imported" in config:
        option = shlex.join(["--text-encoder", ours])
        keep += f", or, if it was trained from {ours}, import it with `{option}`"
    raise UserError(
        f"{_ENCODER} names {ours}, but train.start_from would replace its weights: the text "
        f"encoder of {path} was made from {other}",
        f"To use {ours}, add {_TEXT} to train.start_without. To use the start's encoder, {keep}",
        *_ways(params, {_ENCODER: theirs}, _leaving_out(params, _TEXT)),
    )


def _is_made_from(
    encoder: TextEncoder, name: str, config: dict[str, Any], state: Mapping[str, Tensor]
) -> bool:
    """Whether a model file's text encoder began as `encoder`, which was loaded by `name`."""
    if origin := config.get(ORIGINS, {}).get("text_encoder"):
        return bool(origin == encoder.origin)
    theirs = config["model"]["text_encoder"]
    weights = encoder.state_dict(prefix=f"{_TEXT}.", keep_vars=True)
    same_shapes = all(k in state and state[k].shape == x.shape for k, x in weights.items())
    if name == theirs and resolve_in_repo(Path(name)).is_dir():  # it may have been overwritten
        if TOKENIZER in config:
            return bool(config[TOKENIZER] == encoder.tokenizer_files)
        # Training moves a token's embedding a little; that of another token is unrelated.
        words = encoder.model.get_input_embeddings().weight
        key = next(key for key, value in weights.items() if value is words)
        return same_shapes and bool(torch.cosine_similarity(state[key], weights[key]).mean() > 0.8)
    short = name.removeprefix("FacebookAI/")  # the hub has RoBERTa under both names
    if theirs.removeprefix("FacebookAI/") in (short, short.partition("@")[0]):
        return True
    with suppress(UserError):
        if theirs == "embedded" or is_at_hand(theirs):
            return TextEncoder(theirs).origin == encoder.origin
    return same_shapes and all(torch.equal(state[key], value) for key, value in weights.items())


def _require_fitting_weights(
    path: Path,
    state: Mapping[str, Tensor],
    current: Mapping[str, Tensor],
    without: list[str],
    sizes: str,
    own: Settings,
) -> None:
    """Refuse new, removed and resized weights that `without` does not name; say how to name them.

    Args:
        state, current: the weights of the file and of the model.
        sizes: the parameters that differ, in words.
        own: the file's values of them.
    """
    names = state.keys() | current.keys()
    for part in without:
        if not _has(names, part):
            raise UserError(
                f"train.start_without names {part!r}, and neither {path} nor this model has such "
                "weights",
                f"Their parts are {', '.join(sorted(_parts(names)))}",
                {"train.start_without": [one for one in without if one != part]},
            )
    faults = _misfits(state, current, without)
    if not faults:
        return
    parts = sorted({part for found in faults.values() for part in found})
    if len(parts) > 12:  # too many to type: name whole modules
        faults = {kind: sorted(_parts(found)) for kind, found in faults.items()}
        parts = sorted(_parts(parts))
    listed = "; ".join(f"{kind}: {', '.join(found)}" for kind, found in faults.items())
    cause = f". It was trained with {sizes}" if sizes else ""
    raise UserError(
        f"train.start_from: {path} does not fit this model ({listed}){cause}",
        f"To start without these parts, set train.start_without to [{', '.join(without + parts)}]",
        *filter(None, [own, {"train.start_without": without + parts}]),
    )


def _misfits(
    state: Mapping[str, Tensor], current: Mapping[str, Tensor], without: list[str]
) -> dict[str, list[str]]:
    """Return the parts outside `without` in which a file and a model differ, by how they differ."""
    common = state.keys() & current.keys()
    fitting = {name for name in common if state[name].shape == current[name].shape}
    kinds = {
        "new": {n for n in current.keys() - common if not _is_of(n, _SWITCHED)},
        "only in the file": {n for n in state.keys() - common if not _is_of(n, _SWITCHED)},
        "of another size": common - fitting,
    }
    return {
        kind: parts
        for kind, found in kinds.items()
        if (parts := largest_parts((n for n in found if not _is_of(n, without)), fitting))
    }


def _has(names: Iterable[str], part: str) -> bool:
    """Whether a part exists among these weights. A frozen text encoder has none."""
    return part == _TEXT or any(_is_of(name, [part]) for name in names)


def _is_of(name: str, parts: Iterable[str]) -> bool:
    return any(name == part or name.startswith(f"{part}.") for part in parts)


def _parts(names: Iterable[str]) -> Counter[str]:
    """Count the weights of each part of a model: `cross_blocks`, `base.class_heads`, ..."""
    parts = (name.split(".") for name in names)
    return Counter(".".join(part[: 2 if part[0] == "base" else 1]) for part in parts)


def _summary(names: Iterable[str]) -> str:
    return ", ".join(f"{part} ({n} weights)" for part, n in sorted(_parts(names).items()))
