"""What the demo remembers of one visitor."""

from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import pandas as pd

from losh.video_tool.candidates.candidate import Ranking
from losh.video_tool.predict.corrections import Part


class Result(NamedTuple):
    """One masking of the clip."""

    parts: tuple[Part, ...]
    """The candidates, boxes and points that were tracked."""
    folder: Path
    notes: list[str]
    table: pd.DataFrame


@dataclass(frozen=True)
class Search:
    """A visitor's last search. Clicks refer to it, whatever was typed or uploaded since."""

    path: str
    sentence: str
    short: str
    ranking: Ranking | None = None
    """None with a model that takes no corrections."""
    results: tuple[Result, ...] = ()
    """One for the search and one for each correction since: "Undo" drops the last."""
