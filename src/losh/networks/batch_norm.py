"""Batch norm over the clips of all processes.

torch's SyncBatchNorm runs only on GPUs, and would wait for ever in a pass that one process makes
alone, such as the trainer's trial of the memory.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import torch
from torch import Tensor, nn

Sum = Callable[[Tensor], Tensor]
_SUM: ContextVar[Sum | None] = ContextVar("sum", default=None)


@contextmanager
def shared_statistics(over_processes: Sum | None) -> Iterator[None]:
    """Let each `SharedBatchNorm` of the block sum its statistics; all processes must run alike."""
    token = _SUM.set(over_processes)
    try:
        yield
    finally:
        _SUM.reset(token)


class SharedBatchNorm(nn.BatchNorm2d):
    """`nn.BatchNorm2d`, whose batch is that of all processes inside `shared_statistics`."""

    def forward(self, input: Tensor) -> Tensor:
        """[M, C, h, w] -> the same shape."""
        if not self.training or (over_processes := _SUM.get()) is None:
            return super().forward(input)
        x, count = input.float(), input[:, 0].numel()
        variance, mean = (one.double() for one in torch.var_mean(x, (0, 2, 3), correction=0))
        own = count * torch.stack([torch.ones_like(mean), mean, variance + mean.square()])
        counts, sums, squares = _Summed.apply(own, over_processes)
        mean = sums / counts
        variance = squares / counts - mean.square()
        with torch.no_grad():
            state: Any = self
            state.running_mean.lerp_(mean.float(), self.momentum)
            state.running_var.lerp_((variance * counts / (counts - 1)).float(), self.momentum)
            state.num_batches_tracked += 1
        scale = self.weight * (variance + self.eps).rsqrt().float()
        shift = self.bias - mean.float() * scale
        return torch.addcmul(shift[:, None, None], x, scale[:, None, None]).to(input.dtype)


def shared_norms(network: nn.Module) -> list[SharedBatchNorm]:
    """Return the layers of a network that `shared_statistics` acts on."""
    return [one for one in network.modules() if isinstance(one, SharedBatchNorm)]


class _Summed(torch.autograd.Function):
    """A sum over the processes; each one's term has the sum of their gradients."""

    @staticmethod
    def forward(ctx: Any, x: Tensor, over_processes: Sum) -> Tensor:
        ctx.over_processes = over_processes
        return over_processes(x)

    @staticmethod
    def backward(ctx: Any, *grads: Tensor) -> tuple[Tensor, None]:
        return ctx.over_processes(grads[0].contiguous()), None
