"""The type that networks compute in. It decides results, so DVC watches this file."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import torch


def pick_precision(precision: str, device: "torch.device") -> "torch.dtype":
    """Return the autocast type of `precision`: fp32, bf16, fp16 or auto.

    `auto` is bf16 where a GPU computes it, else fp16 on a GPU, and fp32 on a CPU and on MPS.
    """
    import torch

    if precision == "auto" and device.type != "cuda":
        precision = "fp32"
    elif precision == "auto":
        has_bf16 = torch.cuda.is_bf16_supported(including_emulation=False)
        precision = "bf16" if has_bf16 else "fp16"
    return {"fp32": torch.float32, "bf16": torch.bfloat16, "fp16": torch.float16}[precision]


@contextmanager
def tf32_products(allowed: bool) -> Iterator[None]:
    """If `allowed`, let CUDA multiply fp32 matrices in TF32 during the block.

    That was PyTorch's default up to 1.11, and still is for convolutions. A CPU is not affected.
    """
    import torch

    products = torch.backends.cuda.matmul
    if not allowed or products.fp32_precision == "tf32":
        yield
        return
    products.allow_tf32 = True  # sets fp32_precision too; libraries read either
    try:
        yield
    finally:
        products.allow_tf32 = False


@contextmanager
def flushed_denormals() -> Iterator[None]:
    """Let this thread's CPU arithmetic round denormals (fp32: below 1e-38) to 0 during the block.

    The gradients of confident pixels are that small, and Intel's processors take many times as
    long for them.
    """
    import torch

    was_on = sys.float_info.min / 2 == 0  # torch has no getter
    torch.set_flush_denormal(True)
    try:
        yield
    finally:
        torch.set_flush_denormal(was_on)
