"""Parameters, the network and its criterion for a plain loop, and the network's file."""

import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel
from torch.optim.swa_utils import AveragedModel

from losh.checks.named_files import import_released
from losh.checks.stage_needs import require_settings
from losh.core.configuration import check_params, read_yaml
from losh.core.dotted import ABSENT, edits, value_at, with_values
from losh.core.params import Params
from losh.core.params.risks import risk_notes
from losh.core.recipes import RECIPES, SHIPPED_RECIPE, recipe_values
from losh.core.runtime.compute import Compute
from losh.core.runtime.files import exists
from losh.core.runtime.hub import model_file
from losh.core.runtime.layout import PARAMS, ROOT
from losh.core.runtime.state_dicts import _uncompiled
from losh.errors import UserError
from losh.model_kinds import kind_of
from losh.networks.backbones.weights import few_of, misfits
from losh.networks.losh.checkpoint import COMPILED, load_model, save_model
from losh.networks.losh.header import SHORT_TEXT_MODE, learnt_by, learnt_entry
from losh.networks.losh.losh import LoSh
from losh.train.building import initial_network, model_config
from losh.train.criterion import Criterion, learns_absence
from losh.train.features.check import require_frozen_settings
from losh.train.start_weights import start_file
from losh.train.step import TrainingStep

_WRAPPERS = DistributedDataParallel, nn.DataParallel, AveragedModel
_INPUT_KEYS = {
    "window": "frames.window",
    SHORT_TEXT_MODE: "short_text.mode",
    **{name: f"train.{name}" for name in ("short_side", "long_side", "resize_filter")},
}
"""What a model file says of the training's input -> its parameter."""
_FINE_TUNE = "Make the network by losh.build_network(params) or losh.load_network(path, params)"


@dataclass
class _Origin:
    """How a network was made. It is an attribute of the network, so that copies keep it."""

    shapes: dict[str, Tensor] | None = None
    """The weights that its configuration builds, without their values."""
    has_params: bool = True
    """False after `load_network` without parameters."""
    datasets: dict[str, str] = field(default_factory=dict)
    """The name and kind of each dataset that has made training clips for it."""
    footage: set[str] = field(default_factory=set)
    """The digests of those clips' videos, and of those that its start has learnt from."""


def load_params(
    path: str | Path = PARAMS,
    *,
    recipe: str | None = None,
    overrides: Mapping[str, Any] | None = None,
) -> Params:
    """Read and check params.yaml, or a recipe; write nothing.

    Args:
        recipe: its name, as for `losh recipe`. `path` is then not read.
        overrides: values by their dotted keys, as for `dvc exp run -S`.

    Raises:
        UserError: names the wrong file, key or value.
    """
    if recipe is not None:
        folder = RECIPES if exists(RECIPES) and RECIPES.is_dir() else ROOT / RECIPES
        values, where = recipe_values(recipe, folder), f"recipe {recipe}"
    elif exists(Path(path)):
        values, where = read_yaml(Path(path)), str(path)
    else:
        raise UserError(f"{path} is missing", f'Give its path, or recipe="{SHIPPED_RECIPE}"')
    values = with_values(values, overrides) if overrides else values
    without, start = (value_at(values, f"train.start_{x}") for x in ("without", "from"))
    if isinstance(without, list) and without and start in (None, ABSENT):
        # The list may be for the file of `load_network`, so only `build_network` refuses it.
        params = check_params(with_values(values, {"train.start_without": []}), where)
        return _with_train(params, start_without=[*map(str, without)])
    return check_params(values, where)


def require_trainable(params: Params, reads_cache: bool = False) -> None:
    """Refuse, by a UserError, the parameters that the stage check refuses.

    Args:
        reads_cache: whether the clips come from data/, where frozen features may be cached.
    """
    if kind_of(params).runs_tool:
        raise UserError(
            "these parameters name a model of the video tool, which only the stages train",
            f"Run `dvc repro`, or take a recipe such as {SHIPPED_RECIPE}",
        )
    require_settings(params)
    require_frozen_settings(params if reads_cache else _with_train(params, cache_features=False))


def build_network(params: Params) -> LoSh:
    """Build the network on the CPU, in training mode, with the weights of `train.start_from`.

    New layers are drawn from torch's global generator.

    Raises:
        UserError: the stage check would refuse the parameters, or the weights do not fit.
    """
    if params.train.start_without and params.train.start.name is None:
        raise UserError("train.start_without needs train.start_from", "Name a file, or give []")
    return _built(params)


def _built(params: Params, keeps_fitting: bool = False) -> LoSh:
    require_trainable(params)
    if (source := params.train.start.source) and not exists(source):
        raise UserError(
            f"train.start_from: there is no {source.absolute()}",
            "Paths count from the working folder: change into the project, or give a full path",
        )
    import_released(params)
    network, notes = initial_network(params, keeps_fitting)
    for note in [*notes, *(f"warning: {risk}" for risk in risk_notes(params))]:
        print(note)
    _origin(network).footage = learnt_by(start_file(params))
    return _described(network.train(), model_config(params, params.frames.window), has_params=True)


def load_network(path: str | Path, params: Params | None = None) -> LoSh:
    """Load the network of a model file or of hf://owner/name, in float32 on the CPU.

    Args:
        params: those of a fine-tuning. The result is then that of `build_network` with this file
            as `train.start_from`, but `train.start_without` leaves out only parts that do not fit:
            published recipes list their heads there, for their own start. Without `params`, the
            network is as it was saved, in eval mode.

    Raises:
        UserError: the file is missing, holds no network that reads frames, or does not fit.
    """
    file = model_file(Path(path))
    if params is None:
        network, config = load_model(file)
        _origin(network).footage = learnt_by(file)
        return _described(network, config, has_params=False)
    return _built(_with_train(params, start_from=str(file.absolute())), keeps_fitting=True)


def build_criterion(params: Params, network: nn.Module) -> Criterion:
    """Build the matching and the losses.

    Raises:
        UserError: the network was made with another base, short stream or weights of losses.
    """
    network = unwrapped(network)
    had = getattr(network.base.params, "losses", {}), network.short_stream
    asked = getattr(params.pipeline, "losses", {}), params.model.short_stream
    if type(network.base.params) is not type(params.pipeline):
        raise UserError(f"model.base is {params.model.base}, but not the network's", _FINE_TUNE)
    for key, old, new in (
        *edits(f"{params.model.base}.losses", dict(had[0]), dict(asked[0])),
        *edits("model.short_stream", had[1], asked[1]),
    ):
        raise UserError(f"{key} is {new}, but the network was made with {old}", _FINE_TUNE)
    freezes_otherwise = (
        params.train.text_encoder_learning_rate or params.train.backbone_frozen_stages
    )
    if freezes_otherwise and not _origin(network).has_params:
        _warn(
            "this network was loaded without parameters, so train.text_encoder_learning_rate and "
            "train.backbone_frozen_stages do not decide which of its layers train"
        )
    options, absence = params.train, learns_absence(params)
    budget = Compute.choose(device=next(network.parameters()).device).budget
    return Criterion(network.base, options.losses, options.consistency, absence, budget)


def record_training_data(
    params: Params, network: LoSh, datasets: dict[str, str], footage: Iterable[str] = ()
) -> None:
    """Note for the network's file that these datasets (name -> kind) make its training clips.

    Args:
        footage: the digests of their videos.

    Raises:
        UserError: it was loaded without parameters, and its file describes other clips.
    """
    asked, origin = model_config(params, params.frames.window), _origin(network)
    for name, key in _INPUT_KEYS.items():
        if (had := (network.config or {}).get(name, ABSENT)) not in (ABSENT, asked[name]):
            what = f"{key} is {asked[name]}, but the network is scored and saved with {had}"
            if not origin.has_params:
                raise UserError(what, _FINE_TUNE)
            _warn(what)  # a loop may train at several sizes
    origin.datasets |= datasets
    origin.footage.update(footage)


def save_network(network: nn.Module, path: str | Path) -> None:
    """Write a model file, which `load_network`, `losh.load` and `train.start_from` take.

    Raises:
        ValueError: the network is not of `build_network` or `load_network`.
        UserError: layers were added, removed or resized, so that the file would not load. All
            weights are then in NAME.unfit.safetensors, and `path` is left as it was.
    """
    network, path = unwrapped(network), Path(path)
    origin, weights = _origin(network), _plain_weights(network)
    config = config_of_network(network) | ({"datasets": origin.datasets} if origin.datasets else {})
    faults = misfits(origin.shapes or weights, weights)
    out = path.with_suffix(".unfit.safetensors") if faults else path
    save_model(out, network, config | learnt_entry(origin.footage), weights)
    if faults:
        raise UserError(
            f"{path} would not load, since the network's layers were changed: {few_of(faults)}",
            f"All weights are kept in {out}. Merge or remove the changes, and save again",
        )


def config_of_network(network: LoSh) -> dict[str, Any]:
    """Return what a network's file says beside the weights; ValueError if that is unknown."""
    if network.config is None:
        raise ValueError("this takes a network of build_network or load_network")
    return network.config


def unwrapped(network: Any) -> LoSh:
    """Return the network inside torch's wrappers and a `TrainingStep`; UserError without one."""
    if hasattr(network, COMPILED):
        return unwrapped(getattr(network, COMPILED))
    if isinstance(network, _WRAPPERS):
        return unwrapped(network.module)
    if isinstance(network, TrainingStep):
        return unwrapped(network.model)
    if not isinstance(network, LoSh):
        raise UserError(
            f"the network is a {type(network).__name__}",
            "Give the module that losh.build_network or losh.load_network returned",
        )
    return network


def _plain_weights(network: LoSh) -> dict[str, Tensor]:
    """Return the weights by the names that they have where no layer is wrapped."""
    weights = network.state_dict()
    for place, module in reversed([*network.named_modules(remove_duplicate=False)]):
        if isinstance(module, _WRAPPERS):
            weights = {k.replace(f"{place}.module.", f"{place}.", 1): x for k, x in weights.items()}
    return _uncompiled(weights)


def _described(network: LoSh, config: dict[str, Any], has_params: bool) -> LoSh:
    network.config, origin = config, _origin(network)
    origin.shapes = {name: x.to("meta") for name, x in _uncompiled(network.state_dict()).items()}
    origin.has_params = has_params
    return network


def _origin(network: LoSh) -> _Origin:
    return vars(network).setdefault("_origin", _Origin())


def _with_train(params: Params, **values: Any) -> Params:
    return params.model_copy(update={"train": params.train.model_copy(update=values)})


def _warn(what: str) -> None:
    print(f"warning: {what}. {_FINE_TUNE}", file=sys.stderr)
