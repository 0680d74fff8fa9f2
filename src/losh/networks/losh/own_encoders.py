"""Declare layers of an existing network as a base's backbone and text encoder.

The layers stay in that network too, so their weights have two names. See examples/own_base.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from typing import Any

from torch import Tensor, nn

from losh.errors import UserError
from losh.networks.backbones.backbone import Backbone
from losh.networks.losh.structures import TextFeats
from losh.networks.losh.text_encoder import TextEncoder

_Layers = Iterable[nn.Module | nn.Parameter]


def _as_modules(layers: _Layers) -> nn.ModuleList:
    return nn.ModuleList(nn.ParameterList([x]) if isinstance(x, Tensor) else x for x in layers)


class OwnBackbone(Backbone):
    """The layers that read frames: they get the backbone's rate, and the consistency loss.

    Args:
        net: the whole network, for overriding methods to call as `self.net`.
        layers: all of the backbone. With one per stride, `train.backbone_frozen_stages` can freeze
            them one by one.
        strides: pixels per cell of each map that it returns, finest first. None stands for a map
            that spans the whole input at any size, as after resizing it to a fixed size.
    """

    net: Any

    def __init__(self, net: nn.Module, layers: _Layers, strides: Sequence[int | None]) -> None:
        super().__init__()
        if not isinstance(strides, Iterable):
            raise UserError(f"the backbone's strides are {strides}", "List one for each map")
        vars(self)["net"] = net  # no submodule: its other weights are not the backbone's
        self.layers, self.strides = _as_modules(layers), [stride or 0 for stride in strides]

    def forward(self, frames: Tensor) -> list[Tensor]:
        """See Backbone. Override this for a backbone that reads several frames at once."""
        maps = self.maps(frames.flatten(0, 1))
        maps = [maps] if isinstance(maps, Tensor) else maps
        return [level.unflatten(0, frames.shape[:2]) for level in maps]

    def maps(self, images: Tensor) -> Tensor | Sequence[Tensor]:
        """Images [M, 3, H, W] -> a map [M, C, h, w] per stride; by default the layers in turn."""
        levels = [images]
        for layer in self.layers:
            levels.append(layer(levels[-1]))
        return levels[1:]

    def stage_modules(self) -> list[list[nn.Module]]:
        is_staged = len(self.layers) == len(self.strides)
        return [[layer] for layer in self.layers] if is_staged else [list(self.layers)]


class OwnTextEncoder(TextEncoder, ABC):
    """The layers that read sentences: they get the text encoder's rate.

    A model file holds their weights, but no vocabulary: `tokenize` must give the same ids in every
    process, which Python's `hash` does not.

    Args:
        net: the whole network, for the two methods to call as `self.net`.
        layers: all of the text encoder. Weights that are frozen now stay frozen.
    """

    net: Any

    def __init__(self, net: nn.Module, layers: _Layers) -> None:
        nn.Module.__init__(self)  # TextEncoder would load a network
        vars(self)["net"] = net
        self.layers, self.tokenizer = _as_modules(layers), None
        self._fixed = [name for name, x in self.named_parameters() if not x.requires_grad]
        self.frozen = True

    @abstractmethod
    def tokenize(self, sentences: Sequence[str]) -> tuple[Tensor, Tensor]:
        """Return ids and a mask, both [B, S] on the CPU. The mask is 0 or False for padding."""

    @abstractmethod
    def forward(self, ids: Tensor, mask: Tensor) -> TextFeats:
        """Return `TextFeats(words, mask == 0)`, with the words' features [B, S, D]."""

    def requires_grad_(self, requires_grad: bool = True) -> "OwnTextEncoder":
        for name, weight in self.named_parameters():
            weight.requires_grad_(requires_grad and name not in self._fixed)
        return self

    def cuts(self, sentence: str) -> bool:
        return False
