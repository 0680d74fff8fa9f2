"""The setup of an evaluation in 0.10.0 and before, which had three fields for its model."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams
from losh.core.runtime.distributed import Processes
from losh.evaluate.finished import FinishedParts
from losh.evaluate.setup import ModelSetup
from losh.inference.interface import Tracker
from losh.inference.network import NetworkSegmenter
from losh.inference.predictor import Predictor
from losh.inference.segmenter import Segmenter

_derived = WeakValueDictionary[int, Segmenter]()
"""Models made of a predictor or of candidates. `dataclasses.replace` must not carry these over."""


@dataclass(init=False)
class EvaluationSetup(ModelSetup):
    """A `ModelSetup` whose model may be made of a bare `predictor` or of `candidates`."""

    predictor: Predictor | None = None
    candidates: Tracker | None = None

    def __init__(
        self,
        predictor: Predictor | None,
        store: FrameStore,
        root: Path,
        params: EvaluateParams,
        processes: Processes,
        out: Path,
        candidates: Tracker | None = None,
        model: Any = None,
        finished: FinishedParts | None = None,
    ) -> None:
        if model is None or id(model) in _derived:
            if predictor is not None:
                model = NetworkSegmenter(predictor, {}, store.index["protocol"], params.chunk)
            else:
                model = None if candidates is None else Segmenter(candidates)
            if model is not None:
                _derived[id(model)] = model
        finished = finished or FinishedParts()
        super().__init__(store, root, params, processes, out, finished, model=model)
        self.predictor, self.candidates = predictor, candidates

    @property
    def segmenter(self) -> Segmenter:
        """The model that is scored."""
        return self.model
