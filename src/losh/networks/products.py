"""Large float32 matrix products by oneDNN, on the CPUs where PyTorch's usual MKL is slow.

MKL uses AVX-512 only on Intel's processors; oneDNN, which PyTorch also holds, uses it on all. The
choice depends on the processor and on shapes, never on a timing, so a run repeats to the byte.
"""

from functools import cache, reduce
from itertools import product
from operator import attrgetter
from pathlib import Path
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch.autograd.forward_ad import unpack_dual

WIDE = 2**18
"""Weights of one layer from which a network is worth it; the default's largest has 2**16."""
LEAST_ROWS, LEAST_WORK = 4, 2**22
"""Rows and multiply-adds below which MKL is as fast."""
BLOCK = 4096
"""Most rows that oneDNN gets at once, unless a layer has `few_shapes`."""
LEAST_KEYS, QUERIES = 1024, 512
"""Keys from which attention is worth it, and queries whose scores fit a processor's cache."""
_PRIVATE = (
    "ops.mkldnn._linear_pointwise",
    "_C._len_torch_dispatch_stack",
    "_C._are_functorch_transforms_active",
    "_C._functorch.is_legacy_batchedtensor",
)
"""The names of torch that this file calls, and that a later version may lack."""


def with_fast_products[Network: nn.Module](network: Network, few_shapes: bool = False) -> Network:
    """Give a wide network `Linear` and `PointwiseConv` for its plain layers; return it.

    Only where `is_mkl_slow`. The layers stay the same objects, with their parameters, names and
    hooks.

    Args:
        few_shapes: its inputs have a handful of sizes, so their rows need no padding.
    """
    modules: list[Any] = [*network.modules()]
    layers = [one for one in modules if type(one) in (nn.Linear, Linear)]
    if is_mkl_slow() and any(one.in_features * one.out_features >= WIDE for one in layers):
        for layer in layers:
            layer.__class__, layer.few_shapes = Linear, few_shapes
        for one in modules:
            is_plain = type(one) in (nn.Conv2d, PointwiseConv)
            if is_plain and (one.kernel_size, one.groups) == ((1, 1), 1):
                one.__class__, one.few_shapes = PointwiseConv, few_shapes
    return network


class Linear(nn.Linear):
    """`nn.Linear`, whose large products go to oneDNN where that is faster."""

    few_shapes = False

    def forward(self, input: Tensor) -> Tensor:
        """[..., in_features] -> [..., out_features]."""
        weight = self.weight
        if not _suits_onednn(input, weight, -1, self.bias):
            return F.linear(input, weight, self.bias)
        rows = _Product.apply(input.flatten(0, -2), weight, self.bias, self.few_shapes)
        return rows.unflatten(0, input.shape[:-1])


class PointwiseConv(nn.Conv2d):
    """A 1 x 1 convolution. On one thread, PyTorch would give it to MKL as a matrix product."""

    few_shapes = False

    def forward(self, input: Tensor) -> Tensor:
        """[B, in_channels, H, W] -> [B, out_channels, H', W'], in the input's memory format."""
        weight = self.weight
        if self.padding != (0, 0) or not _suits_onednn(input, weight, -3, self.bias):
            return self._conv_forward(input, weight, self.bias)
        cells = input[..., :: self.stride[0], :: self.stride[1]].movedim(-3, -1)
        rows = _Product.apply(cells.flatten(0, -2), weight.flatten(1), self.bias, self.few_shapes)
        output = rows.unflatten(0, cells.shape[:-1]).movedim(-1, -3)
        return output if input.stride(-3) == 1 else output.contiguous()


def attention(q: Tensor, k: Tensor, v: Tensor) -> Tensor:
    """`scaled_dot_product_attention` of [B, heads, N, d] each, for inputs of a handful of sizes.

    PyTorch's fused kernel multiplies by MKL, but is as fast below `LEAST_KEYS`.
    """
    if torch.is_grad_enabled() or k.shape[2] < LEAST_KEYS or not _suits_onednn(q, k[0, 0], -1):
        return F.scaled_dot_product_attention(q, k, v)
    q, out = q * q.shape[-1] ** -0.5, torch.empty_like(q)
    for head in product(*map(range, q.shape[:2])):
        keys, values = k[head].T.contiguous().T, v[head].contiguous().T
        for rows, queries in zip(out[head].split(QUERIES), q[head].split(QUERIES), strict=True):
            scores = _onednn(queries, keys)
            rows.copy_(_onednn(torch.softmax(scores, -1, out=scores), values))
    return out


@cache
def is_mkl_slow() -> bool:
    """Whether this is an AMD processor with AVX-512, under Linux."""
    info = Path("/proc/cpuinfo")
    has_both = torch.backends.mkl.is_available() and torch.backends.mkldnn.is_available()
    is_wide = torch.backends.cpu.get_cpu_capability() == "AVX512"
    return has_both and is_wide and info.exists() and "AuthenticAMD" in info.read_text()


def _has_private_names() -> bool:
    try:
        attrgetter(*_PRIVATE)(torch)
    except AttributeError:
        return False
    return True


def _suits_onednn(x: Tensor, weight: Tensor, axis: int, bias: Tensor | None = None) -> bool:
    """Whether a product along an axis of `x` is large, in float32, and run eagerly on such a CPU.

    Compilers, tracers, FLOP counters, `torch.func` and forward-mode derivatives must see the
    operator that they know. oneDNN reads any bias as a dense vector.
    """
    return (
        not torch.compiler.is_compiling()
        and type(x) is Tensor
        and x.is_cpu
        and not x.is_nested
        and is_mkl_slow()
        and not torch.jit.is_tracing()
        and type(weight) in (nn.Parameter, Tensor)
        and x.dtype == weight.dtype == torch.float32
        and x.layout == weight.layout == torch.strided
        and x.numel() >= max(LEAST_ROWS * weight.shape[1], LEAST_WORK / len(weight))
        and x.shape[axis] == weight.shape[1]
        and bool(torch.backends.mkldnn.enabled)
        and not torch.is_autocast_enabled("cpu")
        and _has_private_names()
        and not torch._C._len_torch_dispatch_stack()
        and not torch._C._are_functorch_transforms_active()
        and (bias is None or (bias.stride() == (1,) and len(bias) == len(weight)))
        and all(one is None or unpack_dual(one).tangent is None for one in (x, weight, bias))
    )


class _Product(torch.autograd.Function):
    """x W^T + b for x [M, K] and W [N, K]; oneDNN's operator has no gradient of its own."""

    @staticmethod
    def forward(ctx: Any, x: Tensor, weight: Tensor, bias: Tensor | None, whole: bool) -> Tensor:
        for_x, for_weight = ctx.needs_input_grad[:2]
        ctx.save_for_backward(x if for_weight else None, weight if for_x else None)
        return _onednn(x, weight, bias) if whole else _by_blocks(x, weight, bias)

    @staticmethod
    def backward(ctx: Any, *grads: Tensor) -> tuple[Tensor | None, ...]:
        (x, weight), (grad,) = ctx.saved_tensors, grads
        # A gradient that is batched, or differentiated again, needs the usual operators.
        is_plain = (
            torch.is_grad_enabled()
            or torch._C._are_functorch_transforms_active()
            or torch._C._functorch.is_legacy_batchedtensor(grad)
            or unpack_dual(grad).tangent is not None
        )
        for_x = for_weight = None
        if weight is not None:
            for_x = grad @ weight if is_plain else _by_blocks(grad, weight.T)
        if x is not None:
            for_weight = grad.T @ x if is_plain else _weight_gradient(grad, x)
        return for_x, for_weight, grad.sum(0) if ctx.needs_input_grad[2] else None, None


def _onednn(x: Tensor, weight: Tensor, bias: Tensor | None = None) -> Tensor:
    if not weight.T.is_contiguous():  # gaps in either order make it hundreds of times slower
        weight = weight.contiguous()
    # The operator that torch.compile emits. The public way, `to_mkldnn`, copies every tensor.
    return torch.ops.mkldnn._linear_pointwise(x, weight, bias, "none", [], "")


def _blocks(x: Tensor) -> list[Tensor]:
    """Split rows into blocks, and pad the last with zeros, by under an eighth of the rows or 16.

    oneDNN keeps 0.6 MB of code for each shape, up to 1024 of them. So it gets only few shapes.
    """
    *blocks, last = x.split(BLOCK)
    step = 2 ** (min(len(x), BLOCK).bit_length() - 1) // 8
    missing = -len(last) % max(step, 16)
    return [*blocks, torch.cat([last, last.new_zeros(missing, x.shape[1])]) if missing else last]


def _by_blocks(x: Tensor, weight: Tensor, bias: Tensor | None = None) -> Tensor:
    blocks = _blocks(x)
    if len(blocks) == 1:  # detached, since autograd forbids changing a view in place
        return _onednn(blocks[0], weight, bias)[: len(x)].detach()
    out = x.new_empty(len(x), len(weight))
    for rows, block in zip(out.split(BLOCK), blocks, strict=True):
        rows.copy_(_onednn(block, weight, bias)[: len(rows)])
    return out


def _weight_gradient(grad: Tensor, x: Tensor) -> Tensor:
    """Return grad^T x. oneDNN copies its first factor to transpose it, so that is the narrower."""
    if grad.shape[1] > x.shape[1]:
        return _weight_gradient(x, grad).T.contiguous()
    parts = (_onednn(a.T, b.T) for a, b in zip(_blocks(grad), _blocks(x), strict=True))
    return reduce(Tensor.add_, parts)
