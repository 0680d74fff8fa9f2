"""What the user gives beside the clip: sentences, settings, a model file; each is checked here.

Nothing slow is imported, so that mistakes are reported at once.
"""

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, NamedTuple, get_args

from losh.errors import UserError
from losh.runtime.hub import PREFIX
from losh.runtime.limits import check_length
from losh.zero_shot import MODELS

DEFAULT_MODEL = Path("data/model/model.safetensors")
"""`make run` makes it; the repository holds no trained model."""
READY_MODEL = Path("losh_sam2")
"""Needs no training, and can be corrected."""
WORD = re.compile(r"[^\W\d_]+")
Rule = Literal["long", "product", "intersection", "mean"]
Mode = Literal["subject", "subject_with_position"]
Refine = Literal["sam2"]


@dataclass(frozen=True)
class Settings:
    """How a prediction is made; the defaults are those of params.yaml."""

    rule: Rule = "long"
    """How the two streams' masks become one, as evaluate.rule."""
    threshold: float = 0.5
    """A pixel belongs to the mask above this probability, 0 to 1."""
    chunk: int | None = 24
    """Frames at once, as evaluate.chunk; None: the whole clip, as published."""
    mode: Mode = "subject_with_position"
    """Of the short expression, as short_text.mode."""
    refine: Refine | None = None
    """sam2: the most confident masks prompt SAM 2, as evaluate.refine."""

    def __post_init__(self) -> None:
        for name, value, choices in (("rule", self.rule, Rule), ("mode", self.mode, Mode)):
            if value not in get_args(choices):
                raise UserError(f"{name} is {value!r}", f"Use {' or '.join(get_args(choices))}")
        if self.refine not in (None, *get_args(Refine)):
            raise UserError(f"refine is {self.refine!r}", "Use sam2 or None")
        if not 0 <= self.threshold <= 1:
            raise UserError(f"threshold is {self.threshold}", "Give a number from 0 to 1")
        if self.chunk is not None and self.chunk < 1:
            raise UserError(f"chunk is {self.chunk}", "Give a number of frames, at least 1")


def default_model() -> Path:
    """Return the model of a command without --model: the one trained here, else losh_sam2."""
    return DEFAULT_MODEL if DEFAULT_MODEL.is_file() else READY_MODEL


def check_model_file(path: Path) -> None:
    """Refuse a missing model file before anything slow is imported or loaded.

    Raises:
        UserError: names the path and how to get a model.
    """
    if str(path) in MODELS or str(path).startswith(PREFIX):
        return
    if path.is_dir():
        raise UserError(
            f"{path} is a directory", f"Name the model file, such as {path / DEFAULT_MODEL.name}"
        )
    if not path.is_file():
        untrained = "no model has been trained here: " if path == DEFAULT_MODEL else ""
        raise UserError(
            f"{untrained}{path} is missing",
            "Make it with `make run` in a clone of the repository, or name another: a file, "
            f"{', '.join(MODELS)} (--model NAME, losh.load(NAME))",
        )


class Expression(NamedTuple):
    """A sentence and its short form."""

    long: str
    short: str


def check_sentences(sentences: Sequence[str], shorts: Sequence[str] | None = None) -> None:
    """Refuse sentences and short expressions that cannot refer to an object.

    Args:
        shorts: one per sentence; None: the workflow's rule makes them.

    Raises:
        UserError: there is no sentence, one has no word or is a file, or the numbers differ.
    """
    if not sentences:
        raise UserError("there is no sentence", "Say which object to mask")
    for text in sentences:
        if os.path.isfile(text):
            raise UserError(
                f"the sentence {text!r} is a file", "Give one clip, then sentences in quotes"
            )
    if shorts is not None and len(shorts) != len(sentences):
        raise UserError(
            f"there are {len(sentences)} sentences and {len(shorts)} short expressions",
            "Give --short once for each sentence, in their order, or leave it out",
        )
    for kind, texts in (("sentence", sentences), ("short expression", shorts or ())):
        for text in texts:
            check_length(text)
            if not WORD.search(text):
                raise UserError(
                    f"there is no word in the {kind} {text!r}", "Say which object to mask"
                )
