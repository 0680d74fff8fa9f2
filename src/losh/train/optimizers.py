"""The optimiser of a model: AdamW, and Muon for the large linear layers if it is asked for.

Muon: Jordan et al. 2024, with the scaling of Liu et al. (arXiv 2502.16982), by which its rate and
weight decay mean what AdamW's do.
"""

from typing import Any

from torch import nn
from torch.optim import AdamW, Muon, Optimizer

from losh.core.params import TrainParams
from losh.core.params.training import PRETRAINED_TEXT_RATE
from losh.networks.losh.own_encoders import OwnTextEncoder
from losh.networks.losh.streams import TwoStreams

WIDE = 64
"""Least inputs and outputs of a layer that Muon trains. Narrower ones read features or write
scores, which have no common scale."""


class Joined(Optimizer):
    """Optimisers of disjoint parameters, stepped and saved as one."""

    def __init__(self, *parts: Optimizer) -> None:
        self.parts = parts
        super().__init__([group for part in parts for group in part.param_groups], {})

    def step(self, closure: None = None) -> None:  # type: ignore[override]
        """Step each part."""
        for part in self.parts:
            part.step()

    def state_dict(self) -> dict[str, Any]:
        """Return the parts' states."""
        return {"parts": [part.state_dict() for part in self.parts]}

    def load_state_dict(self, state_dict: dict[str, Any]) -> None:
        """Restore what `state_dict` returned."""
        for part, state in zip(self.parts, state_dict["parts"], strict=True):
            part.load_state_dict(state)
        # Loading makes new groups, and the trainer sets its rates in these.
        self.param_groups = [group for part in self.parts for group in part.param_groups]


def make_optimizer(model: TwoStreams, params: TrainParams) -> Optimizer:
    """Make the optimiser of the model's parameter groups; a rate of 0 freezes one.

    Groups without a rate of their own have `learning_rate`. Of those, Muon takes the wide linear
    layers' weights where `muon_learning_rate` is set.
    """
    layers = (one for one in model.modules() if isinstance(one, nn.Linear))
    wide = {one.weight for one in layers if min(one.weight.shape) >= WIDE}
    has_own_encoder = any(isinstance(one, OwnTextEncoder) for one in model.modules())
    members, matrices = [], list[nn.Parameter]()
    for name, parameters in model.parameter_groups().items():
        rate = group_rate(name, params)
        if name == "text_encoder" and has_own_encoder and not params.has_text_rate:
            rate = PRETRAINED_TEXT_RATE  # null goes by model.text_encoder, which it ignores
        for parameter in parameters:
            parameter.requires_grad_(rate > 0 and parameter.requires_grad)
        trained = [parameter for parameter in parameters if parameter.requires_grad]
        if params.muon_learning_rate and name not in ("backbone", "text_encoder"):
            matrices += [parameter for parameter in trained if parameter in wide]
            trained = [parameter for parameter in trained if parameter not in wide]
        if trained:
            members.append(_group(name, trained, rate))
    adam = AdamW(members, weight_decay=params.weight_decay, fused=True)
    if not (params.muon_learning_rate and matrices):
        return adam
    group = _group("muon", matrices, params.muon_learning_rate)
    muon = Muon([group], weight_decay=params.weight_decay, adjust_lr_fn="match_rms_adamw")
    return Joined(adam, muon)


def group_rate(name: str, params: TrainParams) -> float:
    """Return the learning rate of a group of `parameter_groups`."""
    rates = {
        "backbone": params.backbone_learning_rate,
        "text_encoder": params.text_encoder_learning_rate,
    }
    return rates.get(name, params.learning_rate)


def _group(name: str, parameters: list[nn.Parameter], rate: float) -> dict[str, Any]:
    return {"params": parameters, "name": name, "base": rate, "lr": rate}
