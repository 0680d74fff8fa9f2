"""What `zero_shot.quality` and `zero_shot.precision` mean on a device."""

from contextlib import AbstractContextManager, nullcontext

import torch

from losh.core.params import ZeroShotParams
from losh.core.runtime.precision import pick_precision


def is_best(params: ZeroShotParams, device: torch.device) -> bool:
    """Whether SAM 2 runs as published."""
    return params.quality == "best" or (params.quality == "auto" and device.type == "cuda")


def precision_of(params: ZeroShotParams, device: torch.device) -> torch.dtype:
    """Return bfloat16 or float32. Never float16: it does not mix with SAM 2's bfloat16 memory."""
    is_half = pick_precision(params.precision or "fp32", device) == torch.bfloat16
    return torch.bfloat16 if is_half else torch.float32


def settled(params: ZeroShotParams, device: torch.device) -> ZeroShotParams:
    """Return the parameters with each `auto` replaced by what the device takes."""
    taken = {
        "quality": "best" if is_best(params, device) else "fast",
        "precision": "bf16" if precision_of(params, device) == torch.bfloat16 else "fp32",
    }
    return params.model_copy(
        update={k: v for k, v in taken.items() if getattr(params, k) == "auto"}
    )


def autocast(device: torch.device, dtype: torch.dtype) -> AbstractContextManager[object]:
    """Return a context in which networks compute in `dtype`; float32 changes nothing.

    A generator must not yield inside it: its caller would go on in that type.
    """
    return nullcontext() if dtype == torch.float32 else torch.autocast(device.type, dtype)
