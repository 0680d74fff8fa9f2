"""The settings by which a model makes masks."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from losh.core.params import ZeroShotParams
from losh.core.params.zero_shot import ChoiceRule
from losh.inference.predictor import Rule


@dataclass(frozen=True)
class Options:
    """How a model makes masks. The defaults are those for a user's own video.

    Fields without a description are those of the section `evaluate`.
    """

    protocol: str = "youtube_vos"
    """Selects the base pipeline's published mask rule and lower-casing."""
    own_text: bool = True
    """Lower-case sentences as in training: no publication has a rule for a user's own."""
    rule: Rule = "long"
    threshold: float = 0.5
    chunk: int | None = None
    precision: str = "auto"
    batch_size: int = 8
    order: str = "window"
    candidates: ChoiceRule = "long_short"
    chooser: str | None = None
    refine: str | None = None
    stored: Path | None = None
    """data/candidates/D. If a zero-shot model has stored candidates there, these are scored."""
    zero_shot: Callable[[], ZeroShotParams] = ZeroShotParams
    """Returns the section `zero_shot`; called only if the model needs it."""
    scale: float | Literal["whole"] | None = None
    """Of a model of `train.fallback`: see `WholeVideoTracker.scale`."""
    short_side: int | None = None
    long_side: int | None = None
