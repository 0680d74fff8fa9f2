"""Video-Swin's window attention in one pass, without the matrix of scores (arXiv 2205.14135).

A table lists each window's tokens, so nothing is rolled, padded or permuted. Letters: L tokens of
a clip, after which comes the padded one; M windows of N cells, a multiple of `BLOCK`; H heads of D
channels; B = `BLOCK`.
"""

from typing import Any

import torch
import triton
import triton.language as tl
from torch import Tensor

from losh.core.runtime.compute import multiplies_in_tf32
from losh.networks.backbones.windows import BLOCK, padded_index, padded_windows

_PROGRAMS = 2048
"""That share the gradient of the bias. More would only add atomic sums."""


@triton.jit
def _cells(Rows, Regions, first, at):
    return tl.load(Rows + first + at), tl.load(Regions + first + at)


@triton.jit
def _scores(q, k, Bias, i, j, of_q, of_k, N, scale, DOT: tl.constexpr):
    products = tl.dot(q, tl.trans(k), input_precision=DOT) * scale
    bias = tl.load(Bias + i[:, None] * N + j[None, :])
    return tl.where(of_q[:, None] == of_k[None, :], products + bias, -1e4)


@triton.jit
def _keys_and_values(base, rows, C):
    at = base + rows[:, None] * 3 * C
    return tl.load(at + C), tl.load(at + 2 * C)


@triton.jit(do_not_specialize=["M", "L", "H"])
def _attend(
    QKV, Bias, Rows, Regions, Out, Sums, M, L, N, H, scale,
    D: tl.constexpr, B: tl.constexpr, DOT: tl.constexpr,
):  # fmt: skip
    """Attend from a block of a window's cells."""
    clip, window = (tl.program_id(0) // M).to(tl.int64), tl.program_id(0) % M * N
    head, i, C = tl.program_id(1), tl.program_id(2) * B + tl.arange(0, B), H * D
    d, bias = head * D + tl.arange(0, D)[None, :], Bias + head * N * N
    rows, of_q = _cells(Rows, Regions, window, i)
    if tl.min(rows) < L:
        base = QKV + clip * (L + 1) * 3 * C + d
        q, mixed = tl.load(base + rows[:, None] * 3 * C), tl.zeros([B, D], tl.float32)
        top, total = tl.full([B], -1e30, tl.float32), tl.zeros([B], tl.float32)
        for first in range(0, N, B):
            j = first + tl.arange(0, B)
            keys, of_k = _cells(Rows, Regions, window, j)
            k, v = _keys_and_values(base, keys, C)
            s = _scores(q, k, bias, i, j, of_q, of_k, N, scale, DOT)
            new = tl.maximum(top, tl.max(s, 1))
            p, shrink = tl.exp(s - new[:, None]), tl.exp(top - new)
            total, top = total * shrink + tl.sum(p, 1), new
            mixed = mixed * shrink[:, None] + tl.dot(p.to(v.dtype), v, input_precision=DOT)
        at, real = clip * L + rows, rows < L
        tl.store(Out + at[:, None] * C + d, (mixed / total[:, None]).to(q.dtype), real[:, None])
        tl.store(Sums + at * H + head, top + tl.log(total), real)


@triton.jit
def _of_queries(base, Grad, Sums, Delta, clip, head, rows, d, L, H, C):
    """Load queries, their outputs' gradients, log sums, and products of output and gradient."""
    real, at = rows < L, clip * L + rows
    q = tl.load(base + rows[:, None] * 3 * C)
    grad = tl.load(Grad + at[:, None] * C + d, real[:, None], 0.0)
    sums = tl.load(Sums + at * H + head, real, 1e30)
    return q, grad, sums, tl.load(Delta + at * H + head, real, 0.0)


@triton.jit
def _slopes(scores, v, grad, sums, delta, DOT: tl.constexpr):
    """Return the attention weights, and the gradient of the scores."""
    p = tl.exp(scores - sums[:, None])
    return p, p * (tl.dot(grad, tl.trans(v), input_precision=DOT) - delta[:, None])


@triton.jit(do_not_specialize=["M", "L", "H"])
def _attend_back(
    QKV, Bias, Rows, Regions, Grad, Sums, Delta, Out, Padded, M, L, N, H, scale,
    D: tl.constexpr, B: tl.constexpr, DOT: tl.constexpr,
):  # fmt: skip
    """Give a block of cells its gradients as queries, then as keys and values."""
    clip, window = (tl.program_id(0) // M).to(tl.int64), tl.program_id(0) % M * N
    head, own, C = tl.program_id(1), tl.program_id(2) * B + tl.arange(0, B), H * D
    d, bias = head * D + tl.arange(0, D)[None, :], Bias + head * N * N
    rows, regions = _cells(Rows, Regions, window, own)
    base, real = QKV + clip * (L + 1) * 3 * C + d, (rows < L)[:, None]
    out = Out + (clip * (L + 1) + rows[:, None]) * 3 * C + d
    if tl.min(rows) < L:
        q, grad, sums, delta = _of_queries(base, Grad, Sums, Delta, clip, head, rows, d, L, H, C)
        dq = tl.zeros([B, D], tl.float32)
        for first in range(0, N, B):
            j = first + tl.arange(0, B)
            keys, of_k = _cells(Rows, Regions, window, j)
            k, v = _keys_and_values(base, keys, C)
            s = _scores(q, k, bias, own, j, regions, of_k, N, scale, DOT)
            ds = _slopes(s, v, grad, sums, delta, DOT)[1]
            dq += tl.dot(ds.to(k.dtype), k, input_precision=DOT)
        tl.store(out, (dq * scale).to(q.dtype), real)
    own_k, own_v = _keys_and_values(base, rows, C)
    dk, dv = tl.zeros([B, D], tl.float32), tl.zeros([B, D], tl.float32)
    for start in range(0, N, B):
        i = start + tl.arange(0, B)
        asking, of_q = _cells(Rows, Regions, window, i)
        if tl.min(asking) < L:
            q_i, grad_i, sums_i, delta_i = _of_queries(
                base, Grad, Sums, Delta, clip, head, asking, d, L, H, C
            )
            s_i = _scores(q_i, own_k, bias, i, own, of_q, regions, N, scale, DOT)
            p_i, ds_i = _slopes(s_i, own_v, grad_i, sums_i, delta_i, DOT)
            dv += tl.dot(tl.trans(p_i).to(q_i.dtype), grad_i, input_precision=DOT)
            dk += tl.dot(tl.trans(ds_i).to(q_i.dtype), q_i, input_precision=DOT) * scale
    tl.store(out + C, dk.to(own_k.dtype), real)
    tl.store(out + 2 * C, dv.to(own_k.dtype), real)
    if tl.max(tl.where(regions < 0, 0, rows)) == L:
        at = Padded + head * D + tl.arange(0, D)
        tl.atomic_add(at + C, tl.sum(tl.where(real, 0.0, dk), 0), sem="relaxed")
        tl.atomic_add(at + 2 * C, tl.sum(tl.where(real, 0.0, dv), 0), sem="relaxed")


@triton.jit(do_not_specialize=["clips", "M", "L", "H"])
def _bias_back(
    QKV, Bias, Rows, Regions, Grad, Sums, Delta, Out, clips, M, L, N, H, scale,
    D: tl.constexpr, B: tl.constexpr, DOT: tl.constexpr,
):  # fmt: skip
    """Sum the gradient of a tile of the bias over a share of the windows."""
    head, tiles, C = tl.program_id(1), N // B, H * D
    i = tl.program_id(2) // tiles * B + tl.arange(0, B)
    j = tl.program_id(2) % tiles * B + tl.arange(0, B)
    d, bias = head * D + tl.arange(0, D)[None, :], Bias + head * N * N
    number, total = tl.program_id(0), tl.zeros([B, B], tl.float32)
    while number < clips * M:
        clip, window = (number // M).to(tl.int64), number % M * N
        rows, of_q = _cells(Rows, Regions, window, i)
        if tl.min(rows) < L:
            base = QKV + clip * (L + 1) * 3 * C + d
            keys, of_k = _cells(Rows, Regions, window, j)
            q, grad, sums, delta = _of_queries(
                base, Grad, Sums, Delta, clip, head, rows, d, L, H, C
            )
            k, v = _keys_and_values(base, keys, C)
            s = _scores(q, k, bias, i, j, of_q, of_k, N, scale, DOT)
            total += _slopes(s, v, grad, sums, delta, DOT)[1]
        number += tl.num_programs(0)
    tl.atomic_add(Out + (head * N + i[:, None]) * N + j[None, :], total, sem="relaxed")


def _plan(qkv: Tensor, table: Tensor, shape: list[int]) -> tuple[Any, ...]:
    """Return the kernels' tensors after `qkv`, their grid, their last arguments, and the index."""
    rows, regions, used = padded_windows(qkv, tuple(shape))
    index = padded_index(qkv, tuple(shape[3:6]), used)
    heads, (windows, cells) = table.shape[1], rows.shape
    bias, depth = table.T.gather(1, index.expand(heads, -1)), qkv.shape[2] // 3 // heads
    # Three products of TF32 parts are as exact as float32.
    is_exact = qkv.dtype == torch.float32 and not multiplies_in_tf32(qkv.device)
    sizes = windows, qkv.shape[1] - 1, cells, heads, depth**-0.5, depth, BLOCK
    grid = len(qkv) * windows, heads, cells // BLOCK
    return (bias, rows, regions), grid, (*sizes, "tf32x3" if is_exact else "tf32"), index


@torch.library.custom_op("losh::window_attention", mutates_args=())
def window_attention(qkv: Tensor, table: Tensor, shape: list[int]) -> tuple[Tensor, Tensor]:
    """Attend in shifted windows -> [clips, L, H D], and each softmax's log sum [clips, L, H].

    Args:
        qkv: [clips, L + 1, 3 H D], contiguous. The last token is the padded one in every clip.
        table: float32 [R, H], the bias of each displacement.
        shape: nine numbers: the map's, the window's and the shift's sizes.
    """
    out, sums = _outputs(qkv, table, shape)
    tensors, grid, sizes, _ = _plan(qkv, table, shape)
    with torch.cuda.device_of(qkv):
        _attend[grid](qkv, *tensors, out, sums, *sizes)
    return out, sums


@torch.library.custom_op("losh::window_attention_back", mutates_args=())
def _gradients(
    qkv: Tensor, table: Tensor, shape: list[int], out: Tensor, sums: Tensor, grad: Tensor
) -> tuple[Tensor, Tensor]:
    tensors, (windows, heads, tiles), sizes, index = _plan(qkv, table, shape)
    grad = grad.contiguous()
    delta = (grad.float() * out).unflatten(2, (heads, -1)).sum(3)
    of_qkv, of_bias = torch.empty_like(qkv), torch.zeros_like(tensors[0])
    of_padded, given = table.new_zeros(len(qkv), qkv.shape[2]), (qkv, *tensors, grad, sums, delta)
    shares = min(windows, triton.cdiv(_PROGRAMS, heads * tiles**2))
    with torch.cuda.device_of(qkv):
        _attend_back[windows, heads, tiles](*given, of_qkv, of_padded, *sizes)
        _bias_back[shares, heads, tiles**2](*given, of_bias, len(qkv), *sizes)
    of_qkv[:, -1] = of_padded  # all in the first clip's row, since the rows are equal
    of_table = torch.zeros_like(table)
    of_table.T.scatter_add_(1, index.expand(heads, -1), of_bias)
    return of_qkv, of_table


def _outputs(qkv: Tensor, table: Tensor, shape: list[int]) -> tuple[Tensor, Tensor]:
    tokens = qkv.shape[0], qkv.shape[1] - 1
    return qkv.new_empty(*tokens, qkv.shape[2] // 3), table.new_empty(*tokens, table.shape[1])


def _keep(ctx: Any, inputs: tuple[Any, ...], output: tuple[Tensor, Tensor]) -> None:
    *given, ctx.shape = inputs
    ctx.save_for_backward(*given, *output)


def _backward(ctx: Any, grad: Tensor, _: Tensor) -> tuple[Tensor | None, ...]:
    qkv, table, out, sums = ctx.saved_tensors
    return *_gradients(qkv, table, ctx.shape, out, sums, grad), None


window_attention.register_fake(_outputs)
window_attention.register_autograd(_backward, setup_context=_keep)
_gradients.register_fake(lambda qkv, table, *_: (torch.empty_like(qkv), torch.empty_like(table)))
