"""Long-short cross-attention on a base's `Tokens`, for chosen levels. `losh.nn` has the formula."""

from collections.abc import Sequence

import torch
from torch import Tensor

from losh.core.params import PipelineParams
from losh.networks.losh.layers import Attention
from losh.networks.losh.structures import Tokens
from losh.nn import Layout, LongShortAttention, ResidualAttention


class ShortAttention(ResidualAttention):
    """One stream's attention to the short one.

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
        super().__init__(Attention(params.d_model, params.num_heads, params.dropout), aligned)
        self.levels = levels

    def forward(
        self, x: Tensor, short: Tensor, for_x: Tokens | Layout, for_short: Tokens | Layout
    ) -> Tensor:
        """Update a stream [M, S, C] from the short one [M, S, C] -> [M, S, C].

        `for_x` and `for_short` hold their positions and padding. A `CrossBlock` has chosen the
        levels already, and gives a `Layout`.
        """
        used = tokens_of_levels(for_x, self.levels) if isinstance(for_x, Tokens) else slice(None)
        layouts = _layout(for_x, used), _layout(for_short, used)
        return _put(x, used, super().forward(_take(x, used), _take(short, used), *layouts))


class CrossBlock(LongShortAttention):
    """`LongShortAttention` on a doubled batch. Arguments as for `ShortAttention`."""

    long: ShortAttention

    def __init__(
        self, params: PipelineParams, levels: Sequence[int] | None = None, aligned: bool = False
    ) -> None:
        self._levels, start = levels, "aligned" if aligned else "zero"
        super().__init__(params.d_model, params.num_heads, dropout=params.dropout, start=start)

    def _make_layer(self, dim: int, heads: int, dropout: float, aligned: bool) -> ShortAttention:
        sizes = {"d_model": dim, "num_heads": heads, "dropout": dropout}
        return ShortAttention(PipelineParams.model_construct(None, **sizes), self._levels, aligned)

    def forward(self, x: Tensor, tokens: Tokens) -> Tensor:  # type: ignore[override]
        """Run the block on both streams, [2M, S, C] with long rows first -> the same shape."""
        used = tokens_of_levels(tokens, self.long.levels)
        long, short = _take(x, used).chunk(2)
        pos, pad = (_take(one, used).chunk(2) for one in (tokens.pos.expand_as(x), tokens.pad))
        streams = super().forward(
            long, short, long_pos=pos[0], short_pos=pos[1], long_pad=pad[0], short_pad=pad[1]
        )
        return _put(x, used, torch.cat(streams))


def tokens_of_levels(tokens: Tokens, levels: Sequence[int] | None) -> slice | Tensor:
    """Return the indices of the tokens of these levels, and of the words."""
    if levels is None:
        return slice(None)
    indices = torch.arange(tokens.x.shape[1], device=tokens.x.device)
    parts = list(indices[: tokens.n_visual].split([h * w for h, w in tokens.shapes]))
    used = [parts[level] for level in sorted(set(levels))]
    return torch.cat([*used, indices[tokens.n_visual :]])


def _take(x: Tensor, used: slice | Tensor) -> Tensor:
    return x if isinstance(used, slice) else x[:, used]


def _put(x: Tensor, used: slice | Tensor, new: Tensor) -> Tensor:
    return new if isinstance(used, slice) else x.index_copy(1, used, new.to(x.dtype))


def _layout(of: Tokens | Layout, used: slice | Tensor) -> Layout:
    return of if isinstance(of, Layout) else Layout(_take(of.pos, used), _take(of.pad, used))
