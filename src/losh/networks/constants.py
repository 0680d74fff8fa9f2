"""Tensors that depend on shapes alone: made once for each device, and kept.

Making them in each step would cost a GPU a launch or an upload each. Never change one in place.
"""

from collections.abc import Callable, Hashable, Sequence
from functools import lru_cache, wraps
from typing import Any

import torch
from torch import Tensor


def kept_by_shape[Result](
    size: int = 256,
) -> Callable[[Callable[..., Result]], Callable[..., Result]]:
    """Keep the last `size` results of `make(device, *shapes)`; call it as `make(like, *shapes)`.

    `like` is any tensor of that device. Beside a tracer's stand-in, nothing is kept. The cache is
    the function's attribute `kept`.
    """

    def decorate(make: Callable[..., Result]) -> Callable[..., Result]:
        @lru_cache(size)
        @torch.inference_mode(False)  # training cannot use a tensor made in inference mode
        def made(device: torch.device, *shapes: Hashable) -> Result:
            with torch.autocast(device.type, enabled=False):
                return make(device, *shapes)

        @wraps(make)
        def kept(like: Tensor, *shapes: Hashable) -> Result:
            return (make if is_traced(like) else made)(like.device, *shapes)

        vars(kept)["kept"] = made
        return kept

    return decorate


def is_traced(x: Tensor) -> bool:
    """Whether a tensor made beside `x` may be a tracer's stand-in, which no cache must keep."""
    is_plain = type(x) in (Tensor, torch.nn.Parameter)
    return torch.compiler.is_compiling() or torch.jit.is_tracing() or not is_plain


def tensor_like(values: Sequence[Any], like: Tensor, dtype: torch.dtype | None = None) -> Tensor:
    """Return numbers, or tuples of them, on the device of `like`; by default in its type."""
    return _tensor(like, tuple(values), dtype or like.dtype)


@kept_by_shape(4096)
def _tensor(device: torch.device, values: tuple[Any, ...], dtype: torch.dtype) -> Tensor:
    return torch.tensor(values, dtype=dtype).to(device, non_blocking=True)
