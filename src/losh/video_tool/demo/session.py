"""What the demo remembers of one visitor."""

from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import pandas as pd

from losh.video_tool.candidates.candidate import Ranking
from losh.video_tool.predict.corrections import Correction
from losh.video_tool.pretrained.prompts import Prompt

NO_MASKS = "there are no masks yet, or the demo was started again", 'Click "Mask it"'


class Upload(NamedTuple):
    """The clip that "Mask it" takes."""

    path: str
    """The file as it was sent, not what the player shows."""
    folder: Path | None = None
    """Holds a copy for the player, if browsers cannot play the file."""

    @property
    def files(self) -> list[Path]:
        """What it has on the server."""
        return [Path(self.path), *filter(None, [self.folder])]


class Result(NamedTuple):
    """One masking of the clip."""

    parts: Correction
    """The candidates, boxes and points that were tracked."""
    folder: Path
    notes: list[str]
    table: pd.DataFrame


@dataclass(frozen=True)
class Search:
    """A visitor's last search. Clicks refer to it, whatever was typed since."""

    path: str
    sentence: str
    short: str
    ranking: Ranking | None = None
    """None with a model that takes no corrections."""
    results: tuple[Result, ...] = ()
    """One for the search and one for each correction since: "Undo" drops the last."""
    is_inverse: bool = False
    """Whether the mask is all but the tracked object, as of "everything except the man"."""
    corner: Prompt | None = None
    """The first click of a box."""

    @property
    def files(self) -> list[Path]:
        """What it has on the server."""
        return [Path(self.path), *(result.folder for result in self.results)]

    def answers(self, request: "Search") -> bool:
        """Whether it is of that clip and those texts, and still has its files."""
        asked = [(one.path, one.sentence.split(), one.short.split()) for one in (self, request)]
        return asked[0] == asked[1] and all(map(Path.exists, self.files))
