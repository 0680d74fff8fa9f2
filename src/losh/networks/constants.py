"""Tensors that depend on shapes alone: made once for each device, and kept.

Making them in each step would cost a GPU a launch or an upload each. Never change one in place.
"""

from collections.abc import Callable, Hashable, Sequence
from functools import wraps
from typing import Any

import torch
from torch import Tensor

MOST_BYTES = 2**29
"""That one function keeps. ReferFormer's random sizes need about half of them."""
_LEAST_BYTES = 2**17
"""That a result counts as, which limits their number."""
_IN_GRAPHS: dict[int, object] = {}
"""Results that a CUDA graph reads by their addresses. They must outlive the caches."""


def kept_by_shape[Result](make: Callable[..., Result]) -> Callable[..., Result]:
    """Keep the latest results of `make(device, *shapes)`; call it as `make(like, *shapes)`.

    `like` is any tensor of that device. Beside a tracer's stand-in, nothing is kept. The results
    and their bytes are in the function's attribute `kept`.
    """
    kept: dict[Hashable, tuple[Result, int]] = {}

    @wraps(make)
    def find(like: Tensor, *shapes: Hashable) -> Result:
        if is_traced(like):
            return make(like.device, *shapes)
        if found := kept.get(key := (like.device, shapes)):
            if (
                like.is_cuda
                and torch.cuda.is_initialized()
                and torch.cuda.is_current_stream_capturing()
            ):
                _IN_GRAPHS[id(found[0])] = found[0]
            return found[0]
        # Training cannot use a tensor made in inference mode.
        with torch.inference_mode(False), torch.autocast(like.device.type, enabled=False):
            result = make(like.device, *shapes)
        parts = result if isinstance(result, tuple) else (result,)
        kept[key] = result, max(_LEAST_BYTES, sum(getattr(x, "nbytes", 0) for x in parts))
        while len(kept) > 1 and sum(size for _, size in [*kept.values()]) > MOST_BYTES:
            kept.pop(next(iter(kept)), None)
        return result

    vars(find)["kept"] = kept
    return find


def is_traced(x: Tensor) -> bool:
    """Whether a tensor made beside `x` may be a tracer's stand-in, which no cache must keep."""
    is_plain = type(x) in (Tensor, torch.nn.Parameter)
    return torch.compiler.is_compiling() or torch.jit.is_tracing() or not is_plain


def tensor_like(values: Sequence[Any], like: Tensor, dtype: torch.dtype | None = None) -> Tensor:
    """Return numbers, or tuples of them, on the device of `like`; by default in its type."""
    return _tensor(like, tuple(values), dtype or like.dtype)


@kept_by_shape
def _tensor(device: torch.device, values: tuple[Any, ...], dtype: torch.dtype) -> Tensor:
    return torch.tensor(values, dtype=dtype).to(device, non_blocking=True)
