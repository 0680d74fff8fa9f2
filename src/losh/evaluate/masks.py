"""What the first step of an evaluation hands to the second: masks as run lengths."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import pandas as pd

from losh.core.media.masks import Rle
from losh.data.clips.samples import Sample
from losh.inference.segmenter import SampleSet, Segmenter


@dataclass
class Cost:
    """How a video or batch was predicted."""

    seconds: float | None = None
    """Per frame, for all its sentences; None for given masks."""
    had_cache: bool = False
    """Whether earlier stages had done a part of the work, which `seconds` then lacks."""
    lowered_to: int | None = None
    """Frames per chunk or samples per batch, where memory ran out for the asked number."""


@dataclass
class FrameMask:
    """A sentence's mask in one frame, at the size of the annotation or else of the frame."""

    mask: Rle
    score: float | None = None
    streams: list[Rle] = field(default_factory=list)
    """In the frame that the report shows: the mask of each of several streams alone."""
    objects: list[Rle] | None = None
    """The objects whose union it is; None if the model does not keep them apart."""
    outlines: list[Rle] | None = None
    """The candidates whose tracks start here; None if the model has no candidates."""
    is_start: bool = False
    """Whether the track of the chosen candidate starts here."""
    is_gap: bool = False
    """Whether a given mask was missing or unreadable, and counts as empty."""
    refusal: str = ""
    """See `refusal_of`."""


@dataclass
class VideoMasks:
    """The masks of a video's sentences."""

    frames: dict[int, list[FrameMask]]
    """Frame -> one for each sentence. It has at least the annotated frames."""
    labels: dict[int, dict[int, Rle]] | None = None
    """DAVIS's label maps: annotated frame -> label -> its pixels."""
    most_labels: int = 0
    scores_zero: bool = False
    """Whether J and F are 0 even without the object: MeViS's rule for a missing video."""
    cost: Cost = field(default_factory=Cost)


@dataclass
class SampleMasks:
    """The masks of all of a sample's queries in its annotated frame, at the annotation's size."""

    masks: list[Rle]
    scores: list[float] | None = None
    """None for given masks."""
    best: int = 0
    """Index of the query whose mask is scored."""
    streams: list[Rle] = field(default_factory=list)
    """The best query's mask by each of several streams alone."""
    is_gap: bool = False
    """As in `FrameMask`."""
    cost: Cost = field(default_factory=Cost)


class MaskSource(ABC):
    """Gives the masks of one dataset.

    Attributes:
        model: the one that predicts them; None for given masks.
    """

    model: Segmenter | None = None

    def expect(self, expressions: pd.DataFrame, label_maps: bool) -> bool:
        """Get ready for these expressions' whole videos; return whether label maps will come."""
        return label_maps

    @abstractmethod
    def of_video(self, video: str, expressions: pd.DataFrame, label_maps: bool) -> VideoMasks:
        """Return the masks of a video's expressions, in their order.

        Raises:
            UserError: its frames or masks cannot be read.
        """

    def batches(self, wanted: SampleSet) -> list[list[Sample]]:
        """Return this process's samples, in the groups that are masked together."""
        return wanted.by_video()

    @abstractmethod
    def of_samples(
        self, wanted: SampleSet, numbers: list[int]
    ) -> Iterator[tuple[Sample, SampleMasks]]:
        """Yield the masks of those of `batches` that have these numbers, in any order."""

    def identity(self, video: str) -> Any:
        """Return JSON values of a video's data, besides its frames, that decide its masks."""
        return None
