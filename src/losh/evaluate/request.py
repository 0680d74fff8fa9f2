"""What an evaluation is asked to score, and how its model is loaded."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.params import ZeroShotParams
from losh.core.runtime.files import resolve_in_repo
from losh.data.clips.samples import read_expressions
from losh.evaluate.protocols import protocol_of
from losh.evaluate.setup import DatasetSetup, Result
from losh.inference.factory import make_segmenter
from losh.inference.options import Options
from losh.inference.segmenter import Segmenter
from losh.networks.losh.header import GIVEN_MASKS

Scored = tuple[DatasetSetup, Result]
"""The setup with the model that was scored, and its result."""


@dataclass(frozen=True)
class Request:
    """The dataset's name and the model to score; see the arguments of `evaluate`."""

    name: str
    model: Path
    config: dict[str, Any]
    """The model file's configuration."""
    settings: ZeroShotParams | None
    """The video tool's; None if its defaults apply, or if no model of this evaluation runs it."""
    start: Path | None
    scratch: Path
    has_others: bool

    @property
    def masks(self) -> Path | None:
        """The path of another method's masks, if the model file names these instead of weights."""
        given = self.config.get(GIVEN_MASKS)
        return resolve_in_repo(Path(given["path"])) if given else None

    def expressions(self, data: DatasetSetup) -> pd.DataFrame:
        """Read the dataset's sentences with their short texts."""
        return read_expressions(data.root / "short_text" / f"{self.name}.csv")

    def segmenter(self, data: DatasetSetup, file: Path | None = None) -> Segmenter:
        """Load the model, or another model file."""
        options = Options.of(
            data.params,
            protocol=data.protocol,
            own_text=protocol_of(data.store.index).own_data,
            features=data.root / "features" / self.name,
            stored=data.root / "candidates" / self.name,
            zero_shot=lambda: self.settings or ZeroShotParams(),
        )
        return make_segmenter(file or self.model, data.processes.device, options)
