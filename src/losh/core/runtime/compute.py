"""How networks compute: device, precision, TF32 and memory. It decides results.

Each entry point makes one `Compute` and passes it down. Nothing else sets the backend's switches.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Literal, Self

import torch

from losh.core.runtime.machine import pick_device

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
        before = cuda.matmul.allow_tf32, cudnn.allow_tf32, cuda.cudnn_sdp_enabled()
        cuda.matmul.allow_tf32, cudnn.allow_tf32 = self.tf32 is True, bool(self.tf32)
        # cuDNN's attention makes a plan for each new shape, and nearly every batch of ours has one.
        cuda.enable_cudnn_sdp(False)
        try:
            yield
        finally:
            cuda.matmul.allow_tf32, cudnn.allow_tf32 = before[:2]
            cuda.enable_cudnn_sdp(before[2])
