"""The sampling of deformable attention in one pass, without a tensor of all samples.

Letters: M rows, N queries, S cells of all levels, H heads of D channels, P points of a level. A
program takes B pairs of a query and a head, of which there are Q.
"""

from itertools import accumulate, batched
from typing import Any

import torch
import triton
import triton.language as tl
from torch import Tensor

from losh.networks.constants import tensor_like

_PAIRS = 16


@triton.jit(do_not_specialize=["Q", "N", "S"])
def _sample(
    Value, Shapes, Points, Weights, Out, DValue, DPoints, DWeights, Q, N, S,
    H: tl.constexpr, D: tl.constexpr, LEVELS: tl.constexpr, P: tl.constexpr, B: tl.constexpr,
    BACK: tl.constexpr,
):  # fmt: skip
    """Write the weighted samples to Out; with BACK, Out holds their gradient."""
    pair = tl.program_id(0).to(tl.int64) * B + tl.arange(0, B)
    real, d = pair < Q, tl.arange(0, D)[None, :]
    first, out = (pair // (N * H) * S * H + pair % H) * D, Out + pair[:, None] * D + d
    total = tl.load(out, real[:, None], 0.0) if BACK else tl.zeros([B, D], tl.float32)
    for level in range(LEVELS):
        shape = Shapes + 3 * level
        height, width, start = tl.load(shape), tl.load(shape + 1), tl.load(shape + 2)
        for point in range(P):
            at = (pair * LEVELS + level) * P + point
            x = tl.load(Points + 2 * at, real, 0.0) * width - 0.5
            y = tl.load(Points + 2 * at + 1, real, 0.0) * height - 0.5
            weight, left, top = tl.load(Weights + at, real, 0.0), tl.floor(x), tl.floor(y)
            of_weight = tl.zeros([B], tl.float32)
            of_x, of_y = of_weight, of_weight
            for corner in tl.static_range(4):
                column, row = left + corner % 2, top + corner // 2
                across, down = 1 - tl.abs(x - column), 1 - tl.abs(y - row)
                inside = real & (column >= 0) & (column < width) & (row >= 0) & (row < height)
                cell = start + row.to(tl.int32) * width + column.to(tl.int32)
                place, share = (first + cell * H * D)[:, None] + d, weight * across * down
                value = tl.load(Value + place, inside[:, None], 0.0)
                if BACK:
                    tl.atomic_add(
                        DValue + place, total * share[:, None], inside[:, None], sem="relaxed"
                    )
                    product = tl.sum(total * value, 1)
                    of_weight += product * across * down
                    of_x += product * down * (2 * (corner % 2) - 1)
                    of_y += product * across * (2 * (corner // 2) - 1)
                else:
                    total += value * share[:, None]
            if BACK:
                tl.store(DWeights + at, of_weight, real)
                tl.store(DPoints + 2 * at, of_x * weight * width, real)
                tl.store(DPoints + 2 * at + 1, of_y * weight * height, real)
    if not BACK:
        tl.store(out, total, real[:, None])


def _launch(
    value: Tensor, points: Tensor, weights: Tensor, sides: list[int], out: Tensor, *grads: Tensor
) -> None:
    shapes = [*batched(sides, 2, strict=True)]
    starts = accumulate((h * w for h, w in shapes), initial=0)
    levels = [(*shape, start) for shape, start in zip(shapes, starts, strict=False)]
    tensors = value, tensor_like(levels, value, torch.int32), points, weights, out
    (_, cells, heads, depth), pairs = value.shape, weights.shape[:3].numel()
    sizes = pairs, weights.shape[1], cells, heads, depth, *weights.shape[3:], _PAIRS
    with torch.cuda.device_of(value):
        _sample[(triton.cdiv(pairs, _PAIRS),)](*tensors, *(grads or [out] * 3), *sizes, bool(grads))


@torch.library.custom_op("losh::deformable_sample", mutates_args=())
def sample(value: Tensor, points: Tensor, weights: Tensor, sides: list[int]) -> Tensor:
    """Compute `DeformableAttention.sample` of contiguous float32 tensors.

    `sides` has the height and the width of each level in turn.
    """
    out = _output(value, points, weights, sides)
    _launch(value, points, weights, sides, out)
    return out


@torch.library.custom_op("losh::deformable_sample_back", mutates_args=())
def _gradients(
    value: Tensor, points: Tensor, weights: Tensor, sides: list[int], grad: Tensor
) -> tuple[Tensor, Tensor, Tensor]:
    grads = torch.zeros_like(value), torch.empty_like(points), torch.empty_like(weights)
    _launch(value, points, weights, sides, grad.contiguous(), *grads)
    return grads


def _output(value: Tensor, points: Tensor, weights: Tensor, sides: list[int]) -> Tensor:
    return points.new_empty(*points.shape[:2], value.shape[2] * value.shape[3])


def _keep(ctx: Any, inputs: tuple[Any, ...], output: Tensor) -> None:
    *given, ctx.sides = inputs
    ctx.save_for_backward(*given)


def _backward(ctx: Any, grad: Tensor) -> tuple[Tensor | None, ...]:
    return *_gradients(*ctx.saved_tensors, ctx.sides, grad), None


sample.register_fake(_output)
sample.register_autograd(_backward, setup_context=_keep)
_gradients.register_fake(lambda *given: tuple(map(torch.empty_like, given[:3])))


@triton.jit
def _nothing(X):
    tl.store(X, 0.0)


def try_launch() -> None:
    """Compile and launch a kernel that does nothing; raise what Triton raises."""
    _nothing[(1,)](torch.empty(1, device="cuda"))
