"""Triton kernels for NVIDIA GPUs. Each has a plain form, which runs wherever they cannot."""

import os
import sys
from functools import cache

import torch
from torch import Tensor

from losh.errors import first_line

_DEPTHS = (16, 32)
"""Channels of an attention head that the kernels take. More may not fit into shared memory."""


def can_fuse(x: Tensor, depth: int) -> bool:
    """Whether the kernels take `x`, in heads of `depth` channels. An export gets the plain form."""
    return (
        x.is_cuda
        and depth in _DEPTHS
        and x.dtype != torch.float64
        and not (torch.compiler.is_exporting() or torch.jit.is_tracing())
        and _are_usable()
    )


@torch.compiler.assume_constant_result
def _are_usable() -> bool:
    is_off = os.environ.get("LOSH_KERNELS") == "0" or torch.are_deterministic_algorithms_enabled()
    return not is_off and triton_runs()


def triton_runs() -> bool:
    """Whether Triton serves the GPU that is in use; if it fails, a note says why, once."""
    return torch.cuda.is_initialized() and _triton_runs()


@cache
def _triton_runs() -> bool:
    if torch.version.hip or torch.cuda.get_device_capability() < (8, 0):
        return False
    try:
        from losh.networks.kernels import deformable, windows  # noqa: F401

        deformable.try_launch()
    except Exception as error:  # Triton has errors of many types, as for a missing C compiler
        why = first_line(error)
        print(f"note: Triton cannot run here ({why}), so the GPU is slower", file=sys.stderr)
        return False
    return True
