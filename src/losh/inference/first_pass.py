"""The predictions of a video's first pass, kept for the second one."""

import tempfile
from collections.abc import Hashable
from contextlib import suppress

import torch
from safetensors.torch import load, save

from losh.inference.predictor import Prediction

MOST_BYTES = 1e9
"""Of the file. What does not fit is predicted again."""


class KeptPredictions:
    """Predictions by key. Memory must not grow with a video's length, so only `room` bytes stay."""

    def __init__(self, room: int) -> None:
        self._file = tempfile.SpooledTemporaryFile(2**20)  # noqa: SIM115
        self._places: dict[Hashable, tuple[int, int] | Prediction] = {}
        self._end, self._room = 0, room

    def add(self, key: Hashable, prediction: Prediction) -> None:
        """Keep a prediction if there is room: on its device, else in the file and on its disk."""
        tensors = [prediction.scores, *prediction.logits]
        if (size := sum(x.nbytes for x in tensors)) <= self._room:
            self._places[key], self._room = prediction, self._room - size
        elif self._end + size <= MOST_BYTES:
            data = save({str(i): x.cpu().contiguous() for i, x in enumerate(tensors)})
            with suppress(OSError):
                self._file.seek(self._end)
                self._file.write(data)
                self._file.flush()
                self._places[key] = self._end, len(data)
                self._end += len(data)

    def get(self, key: Hashable, device: torch.device) -> Prediction | None:
        """Return a prediction on `device`; None if it was not kept."""
        if not isinstance(place := self._places.get(key), tuple):
            return place
        self._file.seek(place[0])
        tensors = load(self._file.read(place[1]))
        scores, *logits = (tensors[str(i)] for i in range(len(tensors)))
        return Prediction(scores, [x.to(device) for x in logits])

    def close(self) -> None:
        """Remove the file."""
        with suppress(OSError):  # a full disk refuses what is still buffered
            self._file.close()
