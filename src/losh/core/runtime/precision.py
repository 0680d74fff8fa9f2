"""How a CPU treats its smallest numbers. It decides results, so DVC watches this file."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager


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
