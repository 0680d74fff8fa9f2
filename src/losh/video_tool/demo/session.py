"""What the demo remembers of one visitor."""

from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import pandas as pd

from losh.core.runtime.files import exists
from losh.core.signs import words_and_signs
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
    kept: tuple[Prompt, ...] = ()
    """The points that hold in their frames against a later click."""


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
    before: Search | None = None
    """The last corrected search of this clip, to which "Undo" returns in the end."""

    @property
    def files(self) -> list[Path]:
        """What it has on the server."""
        return [Path(self.path), *(result.folder for result in self.results)]

    @property
    def corrected(self) -> Search | None:
        """Itself if it has corrections, or else `before`."""
        return self if len(self.results) > 1 else self.before

    def answers(self, request: "Search") -> bool:
        """Whether it is of that clip and those texts, and still has its files.

        Its corrections are worth more than a search with other capitals or punctuation.
        """
        words = words_and_signs if self.corrected is self else str.split
        # Any edit of the sentence empties the field of the short text.
        is_emptied = self.corrected is self and self.sentence != request.sentence
        short = request.short or (self.short if is_emptied else "")
        asked = request.path, words(request.sentence), words(short)
        is_same = asked == (self.path, words(self.sentence), words(self.short))
        return is_same and all(map(exists, self.files))
