"""Layers that several base pipelines use: attention, position codes, projections, group norm.

The transformer layers are DETR's (arXiv 2005.12872): post-norm, with positions added to queries and
keys.
"""

import math
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import product
from typing import Any, cast

import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch.utils.checkpoint import checkpoint

from losh.core.params import PipelineParams
from losh.networks.constants import kept_by_shape
from losh.networks.losh.structures import TextFeats, Tokens, size_of
from losh.networks.products import with_fast_products
from losh.nn import Attention as PlainAttention


def recompute(blocks: Iterable[nn.Module]) -> None:
    """Recompute blocks in the backward pass instead of storing their activations.

    Less memory, about a third more time, the same result.
    """
    for block in blocks:
        block.forward = partial(checkpoint, block.forward, use_reentrant=False)


class EncoderLayer(nn.Module):
    """Self-attention and a feed-forward block, each followed by its LayerNorm."""

    def __init__(self, params: PipelineParams) -> None:
        super().__init__()
        width = params.d_model
        self.self_attn = Attention(width, params.num_heads, params.dropout)
        self.linear1 = nn.Linear(width, params.ffn_dim)
        self.linear2 = nn.Linear(params.ffn_dim, width)
        self.norm1 = nn.LayerNorm(width)
        self.norm2 = nn.LayerNorm(width)
        self.dropout = nn.Dropout(params.dropout)
        with_fast_products(self)
        xavier_matrices(self)

    def forward(self, x: Tensor, tokens: Tokens) -> Tensor:
        """[M, S, C] -> the same shape; positions and padding are those of `tokens`."""
        located = x + tokens.pos
        x = self.norm1(x + self.dropout(self.self_attn(located, located, x, tokens.pad)))
        return self.norm2(x + feed_forward(x, self.linear1, self.linear2, self.dropout))


class DecoderLayer(nn.Module):
    """Self-attention of the queries, attention to the memory, feed-forward, each with LayerNorm."""

    def __init__(self, params: PipelineParams) -> None:
        super().__init__()
        width = params.d_model
        self.self_attn = Attention(width, params.num_heads, params.dropout)
        self.cross_attn = Attention(width, params.num_heads, params.dropout)
        self.linear1 = nn.Linear(width, params.ffn_dim)
        self.linear2 = nn.Linear(params.ffn_dim, width)
        self.norm1 = nn.LayerNorm(width)
        self.norm2 = nn.LayerNorm(width)
        self.norm3 = nn.LayerNorm(width)
        self.dropout = nn.Dropout(params.dropout)
        with_fast_products(self)

    def forward(
        self, x: Tensor, query_pos: Tensor, memory: Tensor, memory_pos: Tensor, pad: Tensor
    ) -> Tensor:
        """Update the queries x [M, N, C] -> [M, N, C].

        query_pos [M, N, C]; memory, memory_pos [M, S, C]; pad [M, S] (True = padding).
        """
        located = x + query_pos
        x = self.norm1(x + self.dropout(self.self_attn(located, located, x)))
        x = self.norm2(
            x + self.dropout(self.cross_attn(x + query_pos, memory + memory_pos, memory, pad))
        )
        return self.norm3(x + feed_forward(x, self.linear1, self.linear2, self.dropout))


def feed_forward(x: Tensor, first: nn.Linear, second: nn.Linear, dropout: nn.Dropout) -> Tensor:
    """W2 ReLU(W1 x + b1) + b2, with dropout after the ReLU and at the end: [..., C] -> [..., C].

    A transformer layer's second half (arXiv 1706.03762, section 3.3).
    """
    # ReLU and dropout commute. In this order ReLU and W2 keep the same tensor for their gradients.
    return dropout(second(dropout(first(x)).relu()))


def xavier_matrices(module: nn.Module) -> None:
    """Draw every matrix of a transformer from Xavier's uniform distribution, as DETR does."""
    for parameter in module.parameters():
        if parameter.dim() > 1:
            nn.init.xavier_uniform_(parameter)


class Attention(PlainAttention):
    """`losh.nn.Attention`, which here needs less memory for dropout on a CPU."""

    def _attend(self, q: Tensor, k: Tensor, v: Tensor, mask: Tensor | None, p: float) -> Tensor:
        if 0 < p < 1 and q.is_cpu and q.shape[:3].numel() * k.shape[2] > _MANY_SCORES:
            return _attention_with_dropout(q, k, v, mask, p)
        return super()._attend(q, k, v, mask, p)


_MANY_SCORES, _SCORES_AT_ONCE = 2**24, 2**20


def _attention_with_dropout(
    q: Tensor, k: Tensor, v: Tensor, mask: Tensor | None, p: float
) -> Tensor:
    """Compute `scaled_dot_product_attention` with its random draws, keeping one byte per score.

    A CPU has no fused attention with dropout, and would keep twelve. q is [M, heads, N, d], mask
    [M, 1, 1, S] or None.
    """
    rows, keys = q.shape[:2], k.shape[2]
    kept = torch.empty(*q.shape[:3], keys, dtype=torch.bool).bernoulli_(1 - p)
    bias = q.new_zeros(*rows, 1, keys)
    bias = bias if mask is None else bias.masked_fill(~mask, -math.inf)
    inputs = (x.flatten(0, 1) for x in (q * q.shape[-1] ** -0.5, k, v / (1 - p), bias, kept))
    return _ChunkedAttention.apply(*inputs).unflatten(0, rows)


class _ChunkedAttention(torch.autograd.Function):
    """(softmax(q k^T + bias) * kept) v, a few scores at a time, and again for the gradients.

    Results go into whole tensors. Small ones that outlive their chunk, as those of a `checkpoint`
    per chunk do, fragment the heap by gigabytes.
    """

    @staticmethod
    def forward(ctx: Any, q: Tensor, k: Tensor, v: Tensor, bias: Tensor, kept: Tensor) -> Tensor:
        out = torch.empty_like(q)
        for heads, rows in _chunks(kept):
            weights = torch.baddbmm(bias[heads], q[rows], k[heads].mT).softmax(-1)
            out[rows] = weights.mul_(kept[rows].view(torch.uint8)) @ v[heads]
        ctx.save_for_backward(q, k, v, bias, kept, out)
        return out

    @staticmethod
    def backward(ctx: Any, *grads: Tensor) -> tuple[Tensor | None, ...]:
        q, k, v, bias, kept, out = ctx.saved_tensors
        q, k, v, bias, out, grad = (x.float() for x in (q, k, v, bias, out, *grads))
        for_q, for_k, for_v = (x.new_zeros(x.shape) for x in (q, k, v))
        mean = (grad * out).sum(-1, keepdim=True)  # of the weights' gradients, for the softmax
        for heads, rows in _chunks(kept):
            weights = torch.baddbmm(bias[heads], q[rows], k[heads].mT).softmax(-1)
            dropped = weights * kept[rows].view(torch.uint8)
            for_v[heads].baddbmm_(dropped.mT, grad[rows])
            for_scores = dropped.mul_(grad[rows] @ v[heads].mT).sub_(weights.mul_(mean[rows]))
            for_q[rows] = for_scores @ k[heads]
            for_k[heads].baddbmm_(for_scores.mT, q[rows])
        return for_q, for_k, for_v, None, None


def _chunks(scores: Tensor) -> Iterator[tuple[slice, tuple[slice, slice]]]:
    """Divide scores [heads, N, S]; yield the index of some heads, and of some of their queries."""
    queries = max(1, _SCORES_AT_ONCE // scores.shape[2])
    heads = max(1, queries // scores.shape[1])
    for i, j in product(range(0, len(scores), heads), range(0, scores.shape[1], queries)):
        yield slice(i, i + heads), (slice(i, i + heads), slice(j, j + queries))


EPSILON = 1e-6  # avoids a division by zero in a frame that is all padding (released behaviour)
TEMPERATURE = 10000.0


def sine_position(pad: Tensor, channels: int, offset: float = 0.0) -> Tensor:
    """Compute the 2-D sine code over the unpadded extent (DETR; released behaviour).

    A clip has the same code alone and padded in a batch.

    Args:
        pad: [M, h, w] bool, True = padding.
        channels: of the code, a multiple of 4; the first half codes rows, the second columns.
        offset: added to the cells' numbers, which start at 1: -0.5 for their centres (Deformable
            DETR), 0 for their far edges (MTTR).

    Returns:
        [M, channels, h, w] float32; channel 2k of a half is a sine, 2k + 1 the cosine of the same
        wavelength.
    """
    inside = (~pad).float()
    rows, columns = inside.cumsum(1), inside.cumsum(2)
    rows = (rows + offset) / (rows[:, -1:, :] + EPSILON) * (2 * math.pi)
    columns = (columns + offset) / (columns[:, :, -1:] + EPSILON) * (2 * math.pi)
    wavelength = _wavelengths(pad, channels // 2)
    return torch.cat([_waves(rows, wavelength), _waves(columns, wavelength)], dim=1)


def cells_and_words(cells: Tensor, pad: Tensor, text: TextFeats) -> Tokens:
    """Follow each frame's cells [M, hw, D], whose padding is [M, h, w], by its clip's words."""
    frames = len(cells) // len(text.words)
    words, no_word = (x.repeat_interleave(frames, 0) for x in (text.words, text.pad))
    position = sine_position(pad, cells.shape[2]).flatten(2).transpose(1, 2)
    return Tokens(
        x=torch.cat([cells, words.to(cells.dtype)], 1),
        pos=F.pad(position, (0, 0, 0, words.shape[1])),
        pad=torch.cat([pad.flatten(1), no_word], 1),
        shapes=[size_of(pad.shape[1:])],
    )


def text_position(pad: Tensor, channels: int) -> Tensor:
    """Compute the 1-D sine code over a sentence's own words (ReferFormer).

    pad [B, S] bool, True = padding -> float32 [B, S, channels].
    """
    words = (~pad).float().cumsum(1)
    words = words / (words[:, -1:] + EPSILON) * (2 * math.pi)
    waves = _waves(words[:, None], _wavelengths(pad, channels))  # [B, channels, 1, S]
    return waves[:, :, 0].transpose(1, 2)


@kept_by_shape
def _wavelengths(device: torch.device, channels: int) -> Tensor:
    """Return the wavelength of each channel; a sine and the cosine after it share one."""
    step = torch.arange(channels, dtype=torch.float32, device=device)
    return TEMPERATURE ** (2 * (step // 2) / channels)


def _waves(position: Tensor, wavelength: Tensor) -> Tensor:
    """[M, h, w] -> [M, half, h, w], sines and cosines in turn."""
    angle = position[:, None] / wavelength[:, None, None]  # [M, h, w] -> [M, half, h, w]
    return torch.stack([angle[:, 0::2].sin(), angle[:, 1::2].cos()], dim=2).flatten(1, 2)


TEXT_NORM_EPS = 1e-12  # released behaviour of every pipeline here; other LayerNorms have 1e-5


class TextProjection(nn.Module):
    """Features of the text encoder -> width of the transformer: Linear, LayerNorm, Dropout."""

    def __init__(self, text_width: int, width: int, dropout: float) -> None:
        super().__init__()
        self.fc = nn.Linear(text_width, width)
        self.norm = nn.LayerNorm(width, eps=TEXT_NORM_EPS)
        self.dropout = nn.Dropout(dropout)

    def forward(self, features: Tensor) -> Tensor:
        """[..., text_width] -> [..., width]."""
        return self.dropout(self.norm(self.fc(features)))


class MLP(nn.Module):
    """Linear layers of one hidden width with ReLU between them."""

    def __init__(self, width: int, out: int, layers: int) -> None:
        super().__init__()
        outs = [width] * (layers - 1) + [out]
        self.layers = nn.ModuleList(nn.Linear(width, to) for to in outs)

    def linears(self) -> list[nn.Linear]:
        """Return the layers, first to last."""
        return [cast(nn.Linear, layer) for layer in self.layers]

    def forward(self, x: Tensor) -> Tensor:
        """[..., width] -> [..., out]."""
        *hidden, last = self.linears()
        for layer in hidden:
            x = layer(x).relu()
        return last(x)


class _AnySizeGroupNorm(nn.GroupNorm):
    """A group norm that also takes one value a group (the result is 0); PyTorch's raises."""

    def forward(self, x: Tensor) -> Tensor:
        return torch.group_norm(x, self.num_groups, self.weight, self.bias, self.eps)


def group_norm(groups: int, channels: int) -> nn.GroupNorm:
    """Make a group norm of at most `groups` groups, the most that divide `channels`."""
    fitting = next(g for g in range(groups, 0, -1) if channels % g == 0)
    return _AnySizeGroupNorm(fitting, channels)
