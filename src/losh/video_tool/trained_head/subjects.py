"""What the stage find_candidates prepares for training, and what training says of each subject."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from losh.core.runtime.files import read_json
from losh.migrations.fallback import translate_subject

Pair = tuple[str, str]
"""A long and a short expression."""
UNTRAINED = "untrained.json"
"""The file of `Baseline` in data/candidates/<name>."""
MARGIN = 0.02
"""A smaller difference in J&F is a tie: it is within the noise between seeds."""
CORES: Pair = ("the inside of an object", "the inside of an object")
"""Asks the head for all objects less their rims, whatever their kind."""


@dataclass(frozen=True)
class Baseline:
    """The untrained model's scores, with which validation compares the head; none is of `test`."""

    subjects: dict[str, str]
    """Sentence -> its kind."""
    scores: dict[str, list[float]] = field(default_factory=dict)
    """Subject -> the J&F of its sentences in held-out clips, or else in training frames."""
    compared: list[str] | None = None
    """The held-out videos in which they were tried; None: all."""
    zero_shot: dict[str, Any] = field(default_factory=dict)
    """That section of params.yaml."""
    clips: dict[str, dict[str, float]] = field(default_factory=dict)
    """Video -> sentence -> J&F, of held-out and training clips."""

    @classmethod
    def read(cls, root: Path, name: str) -> "Baseline":
        """Read that of a dataset; `root` is the folder data/."""
        stored = read_json(root / "candidates" / name / UNTRAINED, "dvc repro")
        stored.pop("places", None)
        return cls(**stored)


@dataclass(frozen=True)
class Subject:
    """A kind of object that training has seen, and the J&F on which the choice of a model rests."""

    sentences: Sequence[Pair]
    """What the head can be asked."""
    frames: int
    """Labelled training frames that show it."""
    trained: float | None
    """In the paired clips; None without any."""
    untrained: float
    """In the paired clips, or else in training frames."""
    held_out: bool
    trusted: bool = False
    """The model file's key for `uses_head`."""
    whole: Sequence[str] | None = None
    """The long ones of `sentences` that were taught as one object, in however many parts; None:
    all."""
    several: bool = False
    """Whether its sentences tell objects of one video apart."""
    gain: float | None = None
    """The head's estimated gain in J&F, from all evidence; None if there is no estimate."""
    paired_clips: int | None = None
    """Held-out clips that both models masked."""
    unpaired_clips: int | None = None
    """Further clips that only one model masked."""

    @classmethod
    def read(cls, entry: dict[str, Any]) -> "Subject":
        """Return the subject of an entry in a model file."""
        read: dict[str, Any] = {"sentences": [*map(tuple, entry["sentences"])]}
        return cls(**translate_subject(entry) | read)

    @property
    def uses_head(self) -> bool:
        """Whether the head answers for it."""
        return self.trusted
