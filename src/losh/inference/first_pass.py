"""The predictions of a video's first pass, kept in a temporary file for the second one."""

import tempfile
from collections.abc import Hashable
from contextlib import suppress

import torch
from safetensors.torch import load, save

from losh.inference.predictor import Prediction

MOST_BYTES = 1e9
"""Of the file. What does not fit is predicted again."""


class KeptPredictions:
    """Predictions by key. They take no memory, which must not grow with a video's length."""

    def __init__(self) -> None:
        self._file = tempfile.SpooledTemporaryFile(2**20)  # noqa: SIM115
        self._places: dict[Hashable, tuple[int, int]] = {}
        self._end = 0

    def add(self, key: Hashable, prediction: Prediction) -> None:
        """Keep a prediction if there is room, in the file and on its disk."""
        tensors = [prediction.scores, *prediction.logits]
        if self._end + sum(x.nbytes for x in tensors) > MOST_BYTES:
            return
        data = save({str(i): x.cpu().contiguous() for i, x in enumerate(tensors)})
        with suppress(OSError):
            self._file.seek(self._end)
            self._file.write(data)
            self._file.flush()
            self._places[key] = self._end, len(data)
            self._end += len(data)

    def get(self, key: Hashable, device: torch.device) -> Prediction | None:
        """Return a prediction on `device`; None if it was not kept."""
        if key not in self._places:
            return None
        start, length = self._places[key]
        self._file.seek(start)
        tensors = load(self._file.read(length))
        scores, *logits = (tensors[str(i)].to(device) for i in range(len(tensors)))
        return Prediction(scores, logits)

    def close(self) -> None:
        """Remove the file."""
        with suppress(OSError):  # a full disk refuses what is still buffered
            self._file.close()
