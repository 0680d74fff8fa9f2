"""What the user gives beside the clip: sentences, settings, a model file; each is checked here.

Nothing slow is imported, so that mistakes are reported at once.
"""

import os
import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, get_args

from losh.core.params.short_text_modes import Mode
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import is_file
from losh.core.runtime.hub import PREFIX
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.core.runtime.limits import check_length
from losh.core.runtime.user_files import read_limited
from losh.errors import UserError

if TYPE_CHECKING:
    from losh.core.params import ZeroShotParams

PARAMS = Path("params.yaml")
READY_MODEL = Path("losh_sam2")
"""Needs no training, and can be corrected."""
WORD = re.compile(r"[^\W\d_]+")
Rule = Literal["long", "product", "intersection", "mean"]
Refine = Literal["sam2"]
Quality = Literal["fast", "best"]


class _DefaultMode(str):
    """The mode that nobody chose: a model file's own takes its place."""

    def __repr__(self) -> str:  # a batch's receipt must tell it from a chosen one
        return f"default({super().__repr__()})"


_DEFAULT_MODE: Any = _DefaultMode("subject_with_position")


@dataclass(frozen=True)
class Settings:
    """How a prediction is made; the defaults are those of params.yaml."""

    rule: Rule = "long"
    """How the two streams' masks become one, as evaluate.rule."""
    threshold: float = 0.5
    """A pixel belongs to the mask above this probability, 0 to 1."""
    chunk: int | None = 24
    """Frames at once, as evaluate.chunk; None: the whole clip, as published."""
    mode: Mode = _DEFAULT_MODE
    """Of the short expression, as short_text.mode. Unless given, that of the model's training."""
    refine: Refine | None = None
    """sam2: the most confident masks prompt SAM 2, as evaluate.refine."""
    zero_shot: Mapping[str, Any] = field(default_factory=dict, hash=False)
    """Keys of the section zero_shot, which override those of ./params.yaml."""
    quality: Quality | None = None
    """best: SAM 2 at full size, in every frame. None: as zero_shot.quality; best on CUDA only."""
    scale: float | Literal["whole"] | None = None
    """A model of my_videos: pixels of the network's input per pixel of the frame, in tiles; whole:
    the whole frame at once. None: chosen by the model.
    """
    strict: bool = False
    """A model of my_videos: also raise a UserError where it would guess a sentence's meaning."""
    fixed_camera: bool = False
    """A model of my_videos: True sets zero_shot.fixed_camera."""

    def __post_init__(self) -> None:
        for name, value, choices in (("rule", self.rule, Rule), ("mode", self.mode, Mode)):
            if value not in get_args(choices):
                raise UserError(f"{name} is {value!r}", f"Use {' or '.join(get_args(choices))}")
        if self.refine not in (None, *get_args(Refine)):
            raise UserError(f"refine is {self.refine!r}", "Use sam2 or None")
        if self.quality not in (None, *get_args(Quality)):
            raise UserError(f"quality is {self.quality!r}", "Use fast, best or None")
        if not 0 <= self.threshold <= 1:
            raise UserError(f"threshold is {self.threshold}", "Give a number from 0 to 1")
        if self.chunk is not None and self.chunk < 1:
            raise UserError(f"chunk is {self.chunk}", "Give a number of frames, at least 1")
        is_number = isinstance(self.scale, int | float) and 0 < self.scale <= 8
        if not is_number and self.scale not in (None, "whole"):
            what = f"scale is {self.scale!r}"
            raise UserError(what, "Give a number above 0 and at most 8, or whole")
        if self.zero_shot:
            _check_zero_shot(self.zero_shot, "settings")

    def for_model(self, trained_mode: Any) -> Settings:
        """Return these settings with a model file's mode, if it has one and none was chosen."""
        if trained_mode in (None, self.mode):
            return self
        if isinstance(self.mode, _DefaultMode):
            return replace(self, mode=trained_mode)
        note = f"the model was trained with short_text.mode {trained_mode}, and gets {self.mode}"
        print(f"note: {note}", file=sys.stderr)
        return self

    def zero_shot_params(self) -> "ZeroShotParams":
        """Return the section zero_shot of ./params.yaml, overridden by `zero_shot`.

        What neither gives has its default for a user's own video. Other sections are not read.

        Raises:
            UserError: the file names the section and is not YAML, or a key or value is wrong.
        """
        from losh.core.configuration import read_yaml

        section = None
        # Another tool's params.yaml need not even parse. UTF-16 has a zero beside each letter.
        is_there = os.path.lexists(PARAMS) and is_file(PARAMS)  # the working folder may be closed
        if is_there and b"zero_shot" in read_limited(PARAMS).replace(b"\0", b""):
            values = read_yaml(PARAMS)
            section = values.get("zero_shot") if isinstance(values, dict) else None
        saved = _check_zero_shot({} if section is None else section, str(PARAMS))
        given = dict(self.zero_shot) | ({"quality": self.quality} if self.quality else {})
        if self.fixed_camera:
            given["fixed_camera"] = True
        return _check_zero_shot(saved.model_dump() | given, "settings").for_own_video()


def _check_zero_shot(section: Any, where: str) -> "ZeroShotParams":
    from pydantic import ValidationError

    from losh.core.params import ZeroShotParams
    from losh.core.params.section import refusal

    try:
        return ZeroShotParams.model_validate(
            dict(section) if isinstance(section, Mapping) else section
        )
    except ValidationError as error:
        raise refusal(error, where, "zero_shot") from None


def find_model(model: str | Path | None) -> Path:
    """Return a model's file, or a name that its loader knows, before anything slow is imported.

    Args:
        model: as `losh.load` takes it.

    Raises:
        UserError: there is no such model; says how to get one.
    """
    if model is None:
        has_data = os.path.lexists(DEFAULT_MODEL.parts[0])  # the working folder may be closed
        return DEFAULT_MODEL if has_data and is_file(DEFAULT_MODEL) else READY_MODEL
    path = Path(model)
    from losh.experiments.model_file import experiment_model, note_hidden_experiment

    if str(path) in MODELS or str(path).startswith(PREFIX) or is_file(path):
        note_hidden_experiment(str(path))
        return path
    if file := experiment_model(str(path)):
        return file
    if path.is_dir():
        raise UserError(
            f"{path} is a directory", f"Name the model file, such as {path / DEFAULT_MODEL.name}"
        )
    untrained = "no model has been trained here: " if path == DEFAULT_MODEL else ""
    raise UserError(
        f"{untrained}{path} is missing",
        "Make it with `make run` in a clone of the repository, or name another: a file, an "
        f"experiment, {', '.join(MODELS)} (--model NAME, losh.load(NAME))",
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
