"""What the stage find_candidates prepares for training, and what training says of each subject."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from losh.core.runtime.files import read_json

Pair = tuple[str, str]
"""A long and a short expression."""
UNTRAINED = "untrained.json"
"""The file of `Baseline` in data/candidates/<name>."""
MARGIN = 0.02
"""J&F by which training must win; less is within the noise between seeds."""
CORES: Pair = ("the inside of an object", "the inside of an object")
"""Asks the head for all objects less their rims, whatever their kind."""


@dataclass(frozen=True)
class Baseline:
    """What find_candidates prepares for a training with a fallback; nothing in it is of `test`."""

    subjects: dict[str, str]
    """Sentence -> its kind."""
    places: dict[str, list[str]] = field(default_factory=dict)
    """Only earlier releases wrote them."""
    scores: dict[str, list[float]] = field(default_factory=dict)
    """Subject -> the fallback's J&F for each of its sentences that was tried."""
    compared: list[str] | None = None
    """The held-out videos in which they were tried; None: all."""
    zero_shot: dict[str, Any] = field(default_factory=dict)
    """That section of params.yaml."""

    @classmethod
    def read(cls, root: Path, name: str) -> "Baseline":
        """Read that of a dataset; `root` is the folder data/."""
        return cls(**read_json(root / "candidates" / name / UNTRAINED, "dvc repro"))


@dataclass(frozen=True)
class Subject:
    """A kind of thing that training has seen, and the J&F on which the choice of a model rests."""

    sentences: Sequence[Pair]
    """What the head can be asked."""
    frames: int
    """Labelled training frames that show it."""
    trained: float | None
    """None if no held-out clip has it. Files of format 5 have an estimate there."""
    untrained: float
    """Of training frames, if no held-out clip has it."""
    held_out: bool
    trusted: bool = False
    """Whether the head answers for it without a score."""
    whole: Sequence[str] | None = None
    """The long ones of `sentences` that were taught as one object, in however many pieces; None:
    all."""
    several: bool = False
    """Whether its sentences tell objects of one video apart."""

    @property
    def uses_head(self) -> bool:
        """Whether the trained network answers for it."""
        return self.trusted if self.trained is None else self.trained > self.untrained + MARGIN

    pays = uses_head  # its name in earlier releases
