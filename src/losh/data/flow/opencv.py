"""OpenCV's methods of optical flow. They run on the CPU, on grey frames, and have no weights."""

from abc import abstractmethod
from typing import Any

import cv2
import numpy as np

from losh.core.params import FlowParams
from losh.data.flow.method import FlowMethod


class _OfOpenCV(FlowMethod):
    @staticmethod
    def identity(params: FlowParams) -> dict[str, Any]:
        return {"opencv": cv2.__version__}

    def estimate(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        fields = [
            self._between(cv2.cvtColor(a, cv2.COLOR_RGB2GRAY), cv2.cvtColor(b, cv2.COLOR_RGB2GRAY))
            for a, b in zip(first, second, strict=True)
        ]
        return np.ascontiguousarray(np.moveaxis(np.stack(fields), -1, 1))

    @abstractmethod
    def _between(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        """uint8 [H, W] each -> float32 [H, W, 2]."""


class Dis(_OfOpenCV):
    """Dense inverse search (Kroeger et al., ECCV 2016), with OpenCV's preset `medium`."""

    def _between(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        # A new one for each pair: it adapts its settings to small frames, and keeps them.
        search = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
        return search.calc(first, second, None)  # type: ignore[call-overload]


class Farneback(_OfOpenCV):
    """Polynomial expansion (Farnebäck, SCIA 2003), with the settings of OpenCV's tutorial."""

    def _between(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        expansion = cv2.FarnebackOpticalFlow.create(
            numLevels=3, pyrScale=0.5, winSize=15, numIters=3, polyN=5, polySigma=1.2
        )
        return expansion.calc(first, second, None)  # type: ignore[call-overload]
