"""What our networks of flow share: frames go to the device, and the flow comes back from it."""

from abc import abstractmethod
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import numpy as np

from losh.core.params import FlowParams
from losh.data.flow.method import FlowMethod

if TYPE_CHECKING:
    import torch  # functions import it: see raft.py
    from torch import Tensor

Pairs = Sequence[tuple[int, int]]
"""Each is (source, target): indices in a batch's frames."""


class TorchMethod(FlowMethod):
    """A method whose flow arises on its device, in float32 with TF32 in convolutions."""

    uses_torch = True
    device: "torch.device"

    def __init__(self, params: FlowParams, device: "torch.device | str" = "cpu") -> None:
        import torch

        from losh.core.runtime.compute import Compute

        super().__init__(params, torch.device(device))
        self.compute = Compute.choose(tf32="convolutions", device=self.device)

    @abstractmethod
    def flow(self, frames: np.ndarray, pairs: Pairs) -> "Tensor":
        """Return the flow [P, 2, H, W] of P pairs on the device, without waiting for it."""

    def filling_pairs(self, height: int, width: int) -> int:
        """Return how many pairs of this size fill the device, with both directions; 0: unknown."""
        return 0

    def estimate(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        pairs = [(i, len(first) + i) for i in range(len(first))]
        return self._run(np.concatenate([first, second]), pairs).cpu().numpy()

    def estimate_both(self, frames: np.ndarray, pairs: Pairs) -> tuple[np.ndarray, np.ndarray]:
        both = self._run(frames, both_ways(pairs)).cpu().numpy()
        return both[::2], both[1::2]

    def start_quantised(
        self, frames: np.ndarray, pairs: Pairs, quantum: float
    ) -> Callable[[], list[np.ndarray]]:
        """Start the flow of `both_ways(pairs)`, and pool and quantise it on the device.

        Returns:
            A function for any thread, which waits once and gives the fields [2, h, w] on the stored
            grid: int16 in steps of `quantum`, or float32 in px where int16 cannot hold one.
        """
        import torch
        from torch.nn import functional

        stride = self.params.stored_stride
        pooled = functional.avg_pool2d(self._run(frames, both_ways(pairs)), stride) / stride
        steps = (pooled / quantum).round_()
        fits = (steps.abs() <= torch.iinfo(torch.int16).max).flatten(1).all(1)  # NaN does not
        # The flags travel as one more column, so that one copy brings all.
        table = torch.cat([steps.flatten(1), fits[:, None].to(steps.dtype)], 1).to(torch.int16)
        copied = torch.cuda.Event(blocking=True) if self.device.type == "cuda" else None
        table = table.to("cpu", non_blocking=copied is not None)
        if copied:
            copied.record()

        def fields() -> list[np.ndarray]:
            if copied:
                copied.synchronize()
            return [
                row[:-1].reshape(pooled.shape[1:]) if row[-1] else pooled[i].cpu().numpy()
                for i, row in enumerate(table.numpy().copy())  # pinned memory is scarce
            ]

        return fields

    def uploaded(self, frames: np.ndarray) -> "Tensor":
        """Convert uint8 [N, H, W, 3] -> uint8 [N, 3, H, W] on the device, without a wait."""
        import torch

        pixels, is_cuda = torch.from_numpy(np.ascontiguousarray(frames)), self.device.type == "cuda"
        pixels = pixels.pin_memory() if is_cuda else pixels
        return pixels.to(self.device, non_blocking=is_cuda).permute(0, 3, 1, 2)

    def _run(self, frames: np.ndarray, pairs: Pairs) -> "Tensor":
        import torch

        with self.compute.switches(), torch.no_grad():
            return self.flow(frames, pairs)


def both_ways(pairs: Pairs) -> list[tuple[int, int]]:
    """Return each pair, followed by its reverse."""
    return [way for a, b in pairs for way in ((a, b), (b, a))]
