"""What LoSh is on any base: two streams through one encoder, with cross-attention between them."""

from collections.abc import Callable, Iterable

import torch
from torch import Tensor, nn

from losh.core.params import ModelParams, PipelineParams
from losh.networks.losh.cross_attention import CrossBlock, ShortAttention
from losh.networks.losh.structures import Tokens


class TwoStreams(nn.Module):
    """A base's encoder layers, shared by both streams, with long-short cross-attention.

    Args:
        base: the network that LoSh wraps.
        sizes: its section of params.yaml.
        params: `short_stream` and `cross_attention*` of params.yaml's `model`.

    Attributes:
        one_batch: whether both streams run as one doubled batch: cross-attention needs it.
    """

    def __init__(self, base: nn.Module, sizes: PipelineParams, params: ModelParams) -> None:
        super().__init__()
        self.base = base
        self.short_stream = params.short_stream
        crossing = params.short_stream and params.cross_attention
        self.one_batch = crossing
        levels, aligned = params.cross_attention_levels, params.cross_attention_start == "aligned"
        options = sizes.d_model, sizes.num_heads, sizes.dropout, levels, aligned
        self.cross_blocks = nn.ModuleList(CrossBlock(*options) for _ in range(params.blocks_inside))
        after = crossing and params.cross_attention_place == "after"
        self.cross_after = ShortAttention(*options) if after else None

    def reads_short(self, rule: str) -> bool:
        """Whether the short text affects the masks under a rule of `evaluate.rule`."""
        return self.one_batch or (self.short_stream and rule != "long")

    def parameter_groups(self) -> dict[str, list[nn.Parameter]]:
        """Return all parameters by group; each group has its learning rate."""
        return {"main": list(self.parameters())}

    def encode(self, layers: Iterable[Callable[..., Tensor]], tokens: Tokens) -> Tensor:
        """Encode one stream, or both as a doubled batch with the long rows first: [M, S, D]."""
        x = tokens.x
        for i, layer in enumerate(layers):
            x = layer(x, tokens)
            if i < len(self.cross_blocks):
                x = self.cross_blocks[i](x, tokens)
        if self.cross_after is not None:
            long, short = x.chunk(2)
            x = torch.cat([self.cross_after(long, short, *tokens.halves()), short])
        return x
