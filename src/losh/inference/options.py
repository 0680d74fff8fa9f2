"""The settings by which a model makes masks."""

from collections.abc import Callable
from dataclasses import dataclass, fields
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Self

from losh.bases.released.sizes import published_sides, rounds_as_torchvision
from losh.core.media.resizing import InputSize, TorchvisionSize
from losh.core.params import EvaluateParams, ZeroShotParams
from losh.core.params.zero_shot import ChoiceRule
from losh.core.runtime.layout import SCRATCH
from losh.inference.uncached_size import UncachedSize

if TYPE_CHECKING:  # it imports torch
    from losh.core.runtime.compute import TF32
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
    tf32: "TF32" = "convolutions"
    batch_size: int = 8
    order: str = "window"
    candidates: ChoiceRule = "long_short"
    chooser: str | None = None
    refine: str | None = None
    stored: Path | None = None
    """data/candidates/D. If a zero-shot model has stored candidates there, these are scored."""
    features: Path | None = None
    """data/features/D. A frozen encoder does not run on the whole videos that are cached there."""
    scratch: Path = SCRATCH
    """With `stored`: where a zero-shot model's searches of the dataset's other videos are kept."""
    zero_shot: Callable[[], ZeroShotParams] = ZeroShotParams
    """Returns the section `zero_shot`; called only if the model needs it."""
    scale: float | Literal["whole"] | None = None
    """Of a model of `train.fallback`: the scale of its tiles. None lets the model choose."""
    short_side: int | None = None
    long_side: int | None = None

    @classmethod
    def of(cls, params: EvaluateParams, **others: Any) -> Self:
        """Return the options that the section `evaluate` sets, with further ones."""
        return cls(**params.model_dump(include={one.name for one in fields(cls)}), **others)

    def input_size(self, config: dict[str, Any]) -> InputSize:
        """Return the size that is asked for, or else a model file's own on such data."""
        published = published_sides(config, None if self.own_text else self.protocol)
        trained = InputSize.from_config(config | published)
        short = self.short_side or trained.short_side
        long = self.long_side or round(trained.long_side * short / trained.short_side)
        if rounds_as_torchvision(config, self.protocol):
            return TorchvisionSize(short, long, trained.resize_filter)
        if (short, long) == (trained.short_side, trained.long_side):
            return trained
        return UncachedSize(short, long, trained.resize_filter)
