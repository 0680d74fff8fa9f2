"""`scaled_dot_product_attention`, in another form where PyTorch's kernel is slow or needs much.

q is [B, heads, N, d], k and v are [B, heads, S, .], and a mask is bool [B, 1, 1, S].
"""

import math
from collections.abc import Iterator
from functools import partial
from itertools import product
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor
from torch.utils.checkpoint import checkpoint

from losh.core.runtime.compute import multiplies_in_tf32
from losh.networks.constants import is_traced

_MANY_SCORES, _SCORES_AT_ONCE = 2**24, 2**20
"""Of a CPU."""
_FEW_KEYS, _GROUP, _SCORES_OF_A_GPU = 128, 256, 2**27


def attend(q: Tensor, k: Tensor, v: Tensor, mask: Tensor | None = None, p: float = 0.0) -> Tensor:
    """Return softmax(q k^T / sqrt(d)) v, [B, heads, N, .]; `p` is the weights' dropout."""
    if 0 < p < 1 and q.is_cpu and q.shape[:3].numel() * k.shape[2] > _MANY_SCORES:
        return _attention_with_dropout(q, k, v, mask, p)
    if q.is_cuda and not is_traced(q):
        queries, keys = q.shape[2], k.shape[2]
        if keys < _FEW_KEYS and queries >= 2 * _GROUP and (q.requires_grad or k.requires_grad):
            return _by_groups(q, k, v, mask, p)
        is_plain = mask is None and not p and q.dtype == torch.float32
        fits = keys >= _FEW_KEYS and 0 < queries * keys <= _SCORES_OF_A_GPU
        if is_plain and fits and not torch.is_autocast_enabled() and multiplies_in_tf32(q.device):
            return _by_products(q, k, v)
    return F.scaled_dot_product_attention(q, k, v, attn_mask=mask, dropout_p=p)


def _by_groups(q: Tensor, k: Tensor, v: Tensor, mask: Tensor | None, p: float) -> Tensor:
    """Attend with groups of queries as further rows of the batch.

    CUDA's backward kernel divides its work by keys, so a sentence's few would idle most of a GPU.
    """
    groups = next(n for n in range(q.shape[2] // _GROUP, 0, -1) if q.shape[2] % n == 0)
    q = q.unflatten(2, (groups, -1)).transpose(1, 2).flatten(0, 1)
    k, v = (x.repeat_interleave(groups, 0) for x in (k, v))
    mask = None if mask is None else mask.repeat_interleave(groups, 0)
    out = F.scaled_dot_product_attention(q, k, v, attn_mask=mask, dropout_p=p)
    return out.unflatten(0, (-1, groups)).transpose(1, 2).flatten(2, 3)


def _by_products(q: Tensor, k: Tensor, v: Tensor) -> Tensor:
    """Attend by matrix products, some heads at a time, and again for the gradients.

    These may use TF32, which CUDA's fused kernel for float32 never does.
    """
    heads = _SCORES_OF_A_GPU // (q.shape[2] * k.shape[2])
    parts = (x.flatten(0, 1).split(heads) for x in (q * q.shape[3] ** -0.5, k, v))
    again = partial(checkpoint, _weighted, use_reentrant=False, preserve_rng_state=False)
    run = again if torch.is_grad_enabled() else _weighted
    return torch.cat([*map(run, *parts, strict=True)]).unflatten(0, q.shape[:2])


def _weighted(q: Tensor, k: Tensor, v: Tensor) -> Tensor:
    return (q @ k.mT).softmax(-1) @ v


def _attention_with_dropout(
    q: Tensor, k: Tensor, v: Tensor, mask: Tensor | None, p: float
) -> Tensor:
    """Compute `scaled_dot_product_attention` with its random draws, keeping one byte per score.

    A CPU has no fused attention with dropout, and would keep twelve.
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
