"""What `zero_shot.quality` and `zero_shot.precision` mean on a device."""

from dataclasses import replace

import torch

from losh.core.params import ZeroShotParams
from losh.core.runtime.compute import Compute


def is_best(params: ZeroShotParams, device: torch.device) -> bool:
    """Whether SAM 2 runs as published."""
    return params.quality == "best" or (params.quality == "auto" and device.type == "cuda")


def compute_of(params: ZeroShotParams, device: torch.device) -> Compute:
    """Return how pretrained networks compute: in bfloat16 or float32, with PyTorch's own TF32.

    Never in float16: it does not mix with SAM 2's bfloat16 memory.
    """
    compute = Compute.choose(params.precision or "fp32", "convolutions", device)
    return compute if compute.dtype == torch.bfloat16 else replace(compute, dtype=torch.float32)


def settled(params: ZeroShotParams, device: torch.device) -> ZeroShotParams:
    """Return the parameters with each `auto` replaced by what the device takes."""
    taken = {}
    if params.quality == "auto":
        taken["quality"] = "best" if is_best(params, device) else "fast"
    if params.precision == "auto":
        is_half = compute_of(params, device).dtype == torch.bfloat16
        taken["precision"] = "bf16" if is_half else "fp32"
    return params.model_copy(update=taken)
