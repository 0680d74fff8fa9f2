"""Keep a training from leaving layers at their random initial weights, or name them."""

from collections.abc import Collection

import torch

from losh.core.params import Params
from losh.core.runtime.state_dicts import largest_parts
from losh.networks.backbones.weights import few_of
from losh.networks.losh.checkpoint import build_model, without_backbone_weights
from losh.networks.losh.losh import LoSh
from losh.train.optimizers import group_rate


def freeze_loaded_stages(model: LoSh, params: Params, fresh: Collection[str]) -> list[str]:
    """Freeze `train.backbone_frozen_stages` but the wholly random ones; return a line on those.

    Args:
        fresh: as for `frozen_warnings`.

    Raises:
        UserError: the backbone has fewer stages.
    """
    backbone, count = model.base.backbone, params.train.backbone_frozen_stages
    trained = {x: name for name, x in model.named_parameters() if x.requires_grad}
    backbone.freeze_stages(count)
    frozen = {name for x, name in trained.items() if not x.requires_grad and name in fresh}
    random, thawed = _random_among(frozen, model, params), []
    for number, stage in enumerate(backbone.stage_modules()[:count], 1):
        weights = [x for layer in stage for x in layer.parameters() if x in trained]
        # Only matrices tell: a norm starts at ones, and some layers at zeros.
        if {trained[x] in random for x in weights if x.ndim > 1 and x.any()} == {True}:
            thawed.append(str(number))
            for x in weights:
                x.requires_grad_(True)
    which = f"stage {' and '.join(thawed)} of the backbone"
    return [f"train: not frozen, for lack of pretrained weights: {which}"] if thawed else []


def frozen_warnings(model: LoSh, params: Params, fresh: Collection[str]) -> list[str]:
    """Return a line for each parameter group with layers that are random and frozen.

    Args:
        fresh: the weights that neither `train.start_from` nor a named encoder gave.
    """
    groups = {id(x): name for name, group in model.parameter_groups().items() for x in group}
    weights = dict(model.named_parameters())
    frozen = {
        name
        for name, x in weights.items()
        if name in fresh
        and not (x.requires_grad and id(x) in groups and group_rate(groups[id(x)], params.train))
    }
    backbone = {name for name, x in weights.items() if groups.get(id(x)) == "backbone"}
    if not params.model.has_own_base and backbone.issubset(fresh):
        frozen -= backbone  # the parameters alone tell that, so `risks` has said it
    random = _random_among(frozen, model, params)
    # A norm's ones are not random, but need not split its block's name either.
    others = weights.keys() - random - {name for name in frozen if weights[name].ndim < 2}
    lines = []
    for group in dict.fromkeys([*groups.values(), None]):
        if names := [name for name in random if groups.get(id(weights[name])) == group]:
            parts = few_of(largest_parts(names, others))
            lines.append(f"warning: frozen at random weights: {parts}. {_advice(group, params)}")
    return lines


def _random_among(fresh: set[str], model: LoSh, params: Params) -> set[str]:
    """Leave out what an own base's code loads, which comes out the same in a second build."""
    if not (fresh and params.model.has_own_base):
        return fresh
    with torch.random.fork_rng(devices=[]):
        again = build_model(without_backbone_weights(params.model), params.pipeline)
    weights, other = dict(model.named_parameters()), again.state_dict()
    return {name for name in fresh if not torch.equal(weights[name], other[name])}


def _advice(group: str | None, params: Params) -> str:
    if group is None:
        return "Put them into one of `parameter_groups`"
    if not group_rate(group, params.train):
        key = f"{group}_" if group in ("backbone", "text_encoder") else ""
        return f"Raise train.{key}learning_rate above 0, or load pretrained weights"
    if group == "backbone" and params.train.backbone_frozen_stages:
        return "Use `-S train.backbone_frozen_stages=0`, or load pretrained weights"
    return "The network's own code freezes them"
