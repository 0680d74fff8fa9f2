"""Long-short cross-attention: the short stream's tokens inform the long stream's, never vice versa.

Source: LoSh's figure. Its odd blocks are the base pipeline's own encoder layers, shared by both
streams. Its even blocks are here: cross-attention of the long stream to the short one, and
self-attention of the short one. Heads, scaling, no feed-forward layer, and the start values are our
choices: the figure and the released code leave them open, and we have not read the paper's text.
"""

from collections.abc import Sequence

import torch
from torch import Tensor, nn

from losh.core.params import PipelineParams
from losh.networks.losh.layers import Attention, xavier_matrices
from losh.networks.losh.structures import Tokens

_ALIGNED_SCALE = 2.0
"""Of queries and keys. Sharper attention blurs a pretrained base's tokens less."""
_ALIGNED_GAIN = 0.5
"""Of the LayerNorm: the short stream's initial weight beside the residual's 1."""


class ShortAttention(nn.Module):
    """F <- F + LN(softmax(Q K^T) V), Q from one stream F, K and V from the short stream.

    The attention is fused: it stores no matrix of scores, which for two streams of 4,820 tokens
    (ReferFormer at 360x640) would take 0.7 GB per frame. Dropout on a CPU stores a quarter of that.

    Args:
        params: sizes of the base pipeline.
        levels: the encoder's levels whose tokens take part, 0 = finest, and with them the words
            where words are tokens; None: all.
        aligned: start with identity projections, so that a token attends to the similar tokens of
            the short stream and adds their values. False: start with no effect.
    """

    def __init__(
        self, params: PipelineParams, levels: Sequence[int] | None = None, aligned: bool = False
    ) -> None:
        super().__init__()
        self.levels = levels
        self.attention = Attention(params.d_model, params.num_heads, params.dropout)
        self.norm = nn.LayerNorm(params.d_model)
        xavier_matrices(self)
        nn.init.zeros_(self.norm.weight)
        if aligned:
            self._align()

    @torch.no_grad()
    def _align(self) -> None:
        # Both are needed: a gain of zero passes no gradient to the projections, and random
        # projections give the gain nothing useful to let through.
        query, key, value = self.attention.in_proj_weight.chunk(3)
        for matrix in (query, key, value, self.attention.out_proj.weight):
            nn.init.eye_(matrix)
        query *= _ALIGNED_SCALE
        key *= _ALIGNED_SCALE
        nn.init.constant_(self.norm.weight, _ALIGNED_GAIN)

    def forward(self, x: Tensor, short: Tensor, for_x: Tokens, for_short: Tokens) -> Tensor:
        """Update a stream [M, S, C] from the short one [M, S, C] -> [M, S, C].

        `for_x` and `for_short` hold their positions and padding.
        """
        used = tokens_of_levels(for_x, self.levels)
        values, pos = short[:, used], for_short.pos[:, used]
        query = x[:, used] + for_x.pos[:, used]
        attended = self.norm(self.attention(query, values + pos, values, for_short.pad[:, used]))
        if isinstance(used, slice):
            return x + attended
        return x.index_add(1, used, attended.to(x.dtype))


def tokens_of_levels(tokens: Tokens, levels: Sequence[int] | None) -> slice | Tensor:
    """Return the indices of the tokens of these levels, and of the words."""
    if levels is None:
        return slice(None)
    indices = torch.arange(tokens.x.shape[1], device=tokens.x.device)
    parts = list(indices[: tokens.n_visual].split([h * w for h, w in tokens.shapes]))
    used = [parts[level] for level in sorted(set(levels))]
    return torch.cat([*used, indices[tokens.n_visual :]])


class CrossBlock(nn.Module):
    """An even block of the figure: both streams attend to the short one, each by its own weights.

    For the short stream this is self-attention, which always starts with no effect: that stream
    then begins as the pretrained base. Arguments as for `ShortAttention`.
    """

    def __init__(
        self, params: PipelineParams, levels: Sequence[int] | None = None, aligned: bool = False
    ) -> None:
        super().__init__()
        self.long = ShortAttention(params, levels, aligned)
        self.short = ShortAttention(params, levels)

    def forward(self, x: Tensor, tokens: Tokens) -> Tensor:
        """Run the block on both streams, [2M, S, C] with long rows first -> the same shape.

        Both read the short stream as it was before the block.
        """
        long, short = x.chunk(2)
        for_long, for_short = tokens.halves()
        crossed = self.long(long, short, for_long, for_short)
        return torch.cat([crossed, self.short(short, short, for_short, for_short)])
