"""Read model files of formats 1 and 2, so that they give their own outputs."""

import copy
from collections.abc import Collection
from typing import Any

import torch
from torch import Tensor, nn

from losh.migrations.parameters import MTTR_SIZES

UNRECORDED_LOSSES = {
    "reference": 5.0,
    "focal": 2.0,
    "dice": 10.0,
    "no_object": 0.1,
    "encoder_reference": 50.0,
    "mask_stride": 2,
}
"""Format 1's defaults. Its files hold no loss weights, and no prediction depends on them."""


def translate_config(config: dict[str, Any]) -> dict[str, Any]:
    """Return a model file's configuration in the current layout: format 1 has no `pipeline`."""
    model = config.get("model")
    if "pipeline" in config or not isinstance(model, dict):
        return config
    sizes = {key: value for key, value in model.items() if key in MTTR_SIZES}
    rest = {key: value for key, value in model.items() if key not in MTTR_SIZES}
    return config | {"model": rest, "pipeline": sizes | {"losses": dict(UNRECORDED_LOSSES)}}


class EncoderLayerCrossBlock(nn.Module):
    """The cross block of formats 1 and 2: the short stream runs an encoder layer of its own."""

    def __init__(self, block: Any, encoder_layer: nn.Module) -> None:
        super().__init__()
        self.cross = block.long
        self.short_layer = copy.deepcopy(encoder_layer)

    def forward(self, x: Tensor, tokens: Any) -> Tensor:
        """See CrossBlock."""
        long, short = x.chunk(2)
        for_long, for_short = tokens.halves()
        crossed = self.cross(long, short, for_long, for_short)
        return torch.cat([crossed, self.short_layer(short, for_short)])


def match_cross_blocks(model: Any, weights: Collection[str]) -> None:
    """Give a new `LoSh` the kind of cross blocks that weights of these names belong to.

    The names decide, not the format: a fine-tuned copy of an earlier file keeps its blocks.
    """
    for i, block in enumerate(list(model.cross_blocks)):
        is_earlier = any(name.startswith(f"cross_blocks.{i}.short_layer.") for name in weights)
        if is_earlier and not isinstance(block, EncoderLayerCrossBlock):
            layer = model.base.encoder_layers[0]
            model.cross_blocks[i] = EncoderLayerCrossBlock(block, layer)
