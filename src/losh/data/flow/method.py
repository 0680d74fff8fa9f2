"""What a method of optical flow implements."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, ClassVar

import numpy as np

from losh.core.params import FlowParams

if TYPE_CHECKING:
    import torch


class FlowMethod(ABC):
    """Frames in, flow out. A process builds one, and gives it the frames of many videos."""

    uses_torch: ClassVar[bool] = False
    """Whether it runs on `device`, in one process per GPU. Else each core has a process."""

    def __init__(self, params: FlowParams, device: "torch.device | str" = "cpu") -> None:
        self.params, self.device = params, device

    @staticmethod
    def identity(params: FlowParams) -> dict[str, Any]:
        """Return what decides the flow besides code, sizes and the file `flow.checkpoint`.

        These JSON values go into the flow's index. If they change, the flow is computed again.
        """
        return {}

    @abstractmethod
    def estimate(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        """Return the flow from each frame of `first` to the frame at the same index of `second`.

        A pair's flow must not depend on other pairs or earlier calls: a resumed run omits them.

        Args:
            first, second: uint8 [B, H, W, 3] RGB.

        Returns:
            float32 [B, 2, H, W]: u (right), v (down) in pixels. It may hold NaN or inf.
        """

    def estimate_both(
        self, frames: np.ndarray, pairs: Sequence[tuple[int, int]]
    ) -> tuple[np.ndarray, np.ndarray]:
        """Return the flow of P pairs of indices in `frames`, and the flow back.

        Both are float32 [P, 2, H, W], as in `estimate`.
        """
        first, second = frames[np.transpose(pairs)]
        return self.estimate(first, second), self.estimate(second, first)
