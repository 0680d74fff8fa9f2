"""How networks compute: device, precision, TF32 and memory. It decides results.

Each entry point makes one `Compute` and passes it down. Nothing else sets the backend's switches.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any, Literal, Self, cast

import torch

from losh.core.runtime.gpus import kernel_problem
from losh.core.runtime.machine import pick_device
from losh.errors import UserError, first_line

TF32 = bool | Literal["convolutions"]
"""Where NVIDIA GPUs may round float32 factors to 10 bits: everywhere, nowhere, or there alone."""
CPU = torch.device("cpu")
CPU_BUDGET = 2**27
"""Bytes. A CPU gains nothing from more at once, which would only leave its caches."""
_GPU_SHARE = 8
"""A GPU's budget is its memory divided by this; not the free memory, so that a run repeats."""
_TYPES = {"fp32": torch.float32, "bf16": torch.bfloat16, "fp16": torch.float16}


@dataclass(frozen=True)
class Compute:
    """Where and how networks compute. The defaults are a CPU's."""

    device: torch.device = CPU
    dtype: torch.dtype = torch.float32
    """Of mixed precision; float32 for none."""
    tf32: TF32 = False
    budget: int = CPU_BUDGET
    """Bytes of intermediate results, above which work is cut into chunks or computed twice."""

    @classmethod
    def choose(
        cls, precision: str = "fp32", tf32: TF32 = False, device: torch.device | None = None
    ) -> Self:
        """Settle the parameters for a device; None: that of `pick_device`.

        Args:
            precision: fp32, bf16, fp16, or auto: bf16 where a GPU computes it, else fp16 on a GPU,
                and fp32 on a CPU and on MPS.
        """
        device = device or pick_device()
        if device.type != "cuda":
            return cls(device, _TYPES["fp32" if precision == "auto" else precision])
        if precision == "auto":
            has_bf16 = torch.cuda.is_bf16_supported(including_emulation=False)
            precision = "bf16" if has_bf16 else "fp16"
        budget = torch.cuda.mem_get_info(device)[1] // _GPU_SHARE
        return cls(device, _TYPES[precision], tf32, budget)

    def autocast(self) -> torch.autocast:
        """Return the context of mixed precision. A generator must not yield inside it."""
        return torch.autocast(self.device.type, self.dtype, enabled=self.dtype != torch.float32)

    @contextmanager
    def switches(self) -> Iterator[None]:
        """Set the backend's switches for the block, and then put them back."""
        if self.device.type != "cuda":
            yield
            return
        cuda, cudnn = torch.backends.cuda, torch.backends.cudnn
        with ExitStack() as undo:
            if cast(Any, torch.backends.mkldnn).matmul.fp32_precision == "bf16":
                undo.callback(torch.set_float32_matmul_precision, "medium")  # a caller's choice
            for backend, state, allowed in (
                (cuda.matmul, cuda.matmul, self.tf32 is True),
                (cudnn, cast(Any, cudnn).conv, bool(self.tf32)),
            ):
                # Reading allow_tf32 fails once a caller has set fp32_precision. Setting it sets
                # both, and libraries read either.
                if (state.fp32_precision == "tf32") != allowed:
                    cast(Any, backend).allow_tf32 = allowed
                    undo.callback(setattr, backend, "allow_tf32", not allowed)
            # cuDNN's attention makes a plan for each new shape, and nearly every batch has one.
            undo.callback(cuda.enable_cudnn_sdp, cuda.cudnn_sdp_enabled())
            cuda.enable_cudnn_sdp(False)
            yield

    @contextmanager
    def running(self) -> Iterator[None]:
        """Join `switches` and `autocast`, for a forward pass inside another program."""
        with self.switches(), self.autocast():
            yield

    def __str__(self) -> str:
        """Name all that decides results beyond rounding, for the keys of kept work."""
        return f"{self.device.type} {self.dtype} tf32={self.tf32}"


def multiplies_in_tf32(device: torch.device) -> bool:
    """Whether float32 matrix products use TF32 there now."""
    is_allowed = device.type == "cuda" and torch.backends.cuda.matmul.fp32_precision == "tf32"
    return is_allowed and torch.cuda.get_device_capability(device) >= (8, 0)


def named_device(name: str | torch.device | None) -> torch.device:
    """Return a device that the user names, such as `cuda:1`; None: that of `pick_device`.

    Raises:
        UserError: there is no such device, or torch has no kernels for it.
    """
    if name is None:
        return pick_device()
    try:
        device = torch.empty(0, device=name).device
    except (RuntimeError, AssertionError) as error:
        raise UserError(f"device {name} cannot be used ({first_line(error)})", "Try cpu") from None
    if device.type == "cuda" and (problem := kernel_problem(device.index)):
        raise UserError(problem)
    return device
