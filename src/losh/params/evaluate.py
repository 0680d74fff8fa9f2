"""The section evaluate."""

from typing import Annotated, Literal

from pydantic import Field

from losh.params.section import BatchSize, Fraction, OnError, Precision, Section


class EvaluateParams(Section):
    """The scoring of a trained model."""

    rule: Literal["long", "product", "intersection", "mean"]
    """Which masks count: the long stream's (as released), or both streams' combined (ours)."""
    candidates: Literal["long_short", "best", "union", "long", "short", "no_text"] = "long_short"
    """Which of a zero-shot model's objects count: the one that the expressions fit best (ours), the
    one with the highest score, or all. losh_sam2 can also choose by one expression, or by none."""
    chooser: str | None = None
    """LoSh model file whose mask chooses among them (long_short, ours); null: GroundingDINO."""
    refine: Literal["sam2"] | None = None
    """sam2: the model's most confident masks prompt SAM 2 (zero_shot.sam2), whose masks are scored
    (ours). Published: null"""
    precision: Precision
    """As train.precision. Published: fp32"""
    batch_size: BatchSize
    """Clips at once. Published: 3"""
    order: Literal["window", "file"]
    """window: a window's expressions share features (ours); file: one clip per expression, in file
    order. Published: file"""
    threshold: Fraction
    """A pixel belongs to the mask above this probability. Published: 0.5"""
    chunk: Annotated[int, Field(ge=1, le=100_000)] | None
    """Frames at once where whole videos are scored; null: the whole video. Published: null"""
    trivial: bool
    """Also score the trivial predictors, where the dataset allows it."""
    pictures: int = Field(ge=0, le=10_000)
    """Overlays of the best, middling and worst cases."""
    on_error: OnError
    """For an unreadable sample."""
