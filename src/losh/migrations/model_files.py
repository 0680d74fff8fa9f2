"""Build the layers of model files of formats 1 and 2, so that they give their own outputs."""

import copy
from collections.abc import Collection
from typing import Any

import torch
from torch import Tensor, nn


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
