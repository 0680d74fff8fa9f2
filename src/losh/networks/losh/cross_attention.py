"""Long-short cross-attention on a base's `Tokens`, for chosen levels. `losh.nn` has the formula."""

from collections.abc import Sequence

import torch
from torch import Tensor

from losh.networks.losh.layers import Attention
from losh.networks.losh.structures import Tokens
from losh.nn import Layout, LongShortAttention, ResidualAttention


class ShortAttention(ResidualAttention):
    """One stream's attention to the short one.

    The attention is fused: it stores no matrix of scores, which for two streams of 4,820 tokens
    (ReferFormer at 360x640) would take 0.7 GB per frame. Dropout on a CPU stores a quarter of that.

    Args:
        dim, heads, dropout: as for `LongShortAttention`.
        levels: the encoder's levels whose tokens take part, 0 = finest, and with them the words
            where words are tokens; None: all.
        aligned: start with identity projections, so that a token attends to the similar tokens of
            the short stream and adds their values. False: start with no effect.
    """

    def __init__(
        self, dim: int, heads: int, dropout: float, levels: Sequence[int] | None, aligned: bool
    ) -> None:
        super().__init__(Attention(dim, heads, dropout), aligned)
        self.levels = levels

    def forward(  # type: ignore[override]
        self, x: Tensor, short: Tensor, for_x: Tokens, for_short: Tokens
    ) -> Tensor:
        """Update a stream [M, S, C] from the short one [M, S, C] -> [M, S, C].

        `for_x` and `for_short` hold their positions and padding.
        """
        used = tokens_of_levels(for_x, self.levels)
        if isinstance(used, slice):
            return super().forward(x, short, *(Layout(t.pos, t.pad) for t in (for_x, for_short)))
        of_short, of_x = (Layout(t.pos[:, used], t.pad[:, used]) for t in (for_short, for_x))
        values = short[:, used]
        updated = super().forward(x[:, used], values, of_x, of_short)
        return x.index_copy(1, used, updated.to(x.dtype))


class CrossBlock(LongShortAttention):
    """`LongShortAttention` on a doubled batch. Arguments as for `ShortAttention`."""

    long: ShortAttention

    def __init__(
        self, dim: int, heads: int, dropout: float, levels: Sequence[int] | None, aligned: bool
    ) -> None:
        self._levels = levels
        super().__init__(dim, heads, dropout=dropout, start="aligned" if aligned else "zero")

    def _make_layer(self, dim: int, heads: int, dropout: float, aligned: bool) -> ShortAttention:
        return ShortAttention(dim, heads, dropout, self._levels, aligned)

    def forward(self, x: Tensor, tokens: Tokens) -> Tensor:  # type: ignore[override]
        """Run the block on both streams, [2M, S, C] with long rows first -> the same shape."""
        long, short = x.chunk(2)
        return torch.cat(super().forward(long, short, _layouts=tokens.halves()))


def tokens_of_levels(tokens: Tokens, levels: Sequence[int] | None) -> slice | Tensor:
    """Return the indices of the tokens of these levels, and of the words."""
    if levels is None:
        return slice(None)
    indices = torch.arange(tokens.x.shape[1], device=tokens.x.device)
    parts = list(indices[: tokens.n_visual].split([h * w for h, w in tokens.shapes]))
    used = [parts[level] for level in sorted(set(levels))]
    return torch.cat([*used, indices[tokens.n_visual :]])
