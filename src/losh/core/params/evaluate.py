"""The section evaluate."""

from typing import Annotated, Literal

from pydantic import Field

from losh.core.params.section import BatchSize, Fraction, OnError, Precision, Section
from losh.core.params.zero_shot import ChoiceRule


class EvaluateParams(Section):
    """The scoring of a trained model."""

    rule: Literal["long", "product", "intersection", "mean"]
    """Which stream gives the mask: the long one (as released), or a combination of both (ours)."""
    candidates: ChoiceRule = "long_short"
    """Which candidates of a zero-shot model form the mask. long_short: chosen by both expressions
    (ours); best: the highest score; union: all. losh_sam2 also takes long, short and no_text."""
    chooser: str | None = None
    """A trained model file whose mask picks the candidate under long_short (ours); null: the
    zero-shot model's own choice."""
    refine: Literal["sam2"] | None = None
    """sam2: prompt SAM 2 (zero_shot.sam2) with the model's most confident masks, and score SAM 2's
    masks (ours). Published: null"""
    precision: Precision
    """As train.precision. Published: fp32"""
    tf32: bool = False
    """As train.tf32. Published: true (MTTR, SgMg, LoSh), false (ReferFormer)"""
    batch_size: BatchSize
    """Clips per batch. Published: 3"""
    order: Literal["window", "file"]
    """window: a window's expressions share features (ours); file: one clip per expression, in file
    order. Published: file"""
    threshold: Fraction
    """A pixel belongs to the mask above this probability. Published: 0.5"""
    chunk: Annotated[int, Field(ge=1, le=100_000)] | None
    """Frames per forward pass where whole videos are scored; null: the whole video. Published:
    null"""
    trivial: bool
    """Also score the trivial predictors, where the dataset allows it."""
    untrained: bool = False
    """Also score the model before training: train.fallback, or the file of train.start_from."""
    pictures: int = Field(ge=0, le=10_000)
    """Number of overlays drawn of the best, median and worst cases."""
    on_error: OnError
    """What to do with an unreadable sample."""
