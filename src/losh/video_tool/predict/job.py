"""What the writers of all outputs are told about the masks that they get."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from pathlib import Path
from typing import Any

from losh.video_tool.predict.clips import Clip, Frame
from losh.video_tool.predict.masked import MaskedFrame
from losh.video_tool.predict.settings import Expression

Write = Callable[[int, MaskedFrame], None]
"""Takes a frame's number in the clip, and the frame with its masks."""


def file_stem(t: int, frame: Frame) -> str:
    """Return the name of frame `t` in a folder of outputs."""
    return frame.name or f"{t:05d}"


@dataclass(frozen=True)
class Job:
    """One clip and its sentences, one per mask."""

    clip: Clip
    expressions: Sequence[Expression]
    made_by: str = "a model"
    """The model's name."""
    source: Path | None = None
    """The clip's file or folder; None where outputs must not tell it."""
    split: str = ""
    """Of the clip in a dataset; empty: the one that it has there, else train."""
    notes: list[str] = field(default_factory=list)
    """The writers add their warnings, each one line."""
    classes: Sequence[str] = ()
    """What labels call each sentence's objects; none, or an empty one: the sentence itself."""
    polygons: bool = False
    """Whether COCO has polygons in place of run lengths."""
    is_download: bool = False
    """Whether the outputs are only handed out, and need no manifests beside them."""
    tracks: dict[int, set[int]] = field(default_factory=dict)
    """A sentence's place -> the ids of its objects that a dataset has been given so far."""

    @property
    def class_names(self) -> list[str]:
        """The class of each sentence."""
        return [name or text for text, name in zip_longest(self.sentences, self.classes)]

    @property
    def sentences(self) -> list[str]:
        """The long expressions."""
        return [expression.long for expression in self.expressions]

    def head(self) -> dict[str, Any]:
        """Return the first items of each JSON file."""
        texts = [{"sentence": long, "short": short} for long, short in self.expressions]
        rate = float(self.clip.rate)
        return {"clip": self.clip.name, "frames_per_second": rate, "expressions": texts}

    def seconds(self, frame: Frame) -> float:
        """Return when a frame is shown."""
        return round(float(frame.pts * self.clip.time_base), 6)
