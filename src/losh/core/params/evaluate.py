"""The section evaluate."""

from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from losh.core.params.section import (
    TF32,
    BatchSize,
    Conflict,
    Epochs,
    Fraction,
    OnError,
    Precision,
    Section,
    Side,
    takes,
)
from losh.core.params.zero_shot import ChoiceRule

_Epoch = Annotated[
    Epochs | Literal["last"], takes("null, last or an epoch's number from 1 to 100000")
]


class EvaluateParams(Section):
    """The scoring of a trained model."""

    rule: Literal["long", "product", "intersection", "mean"]
    """Mask of the long stream, or the product, intersection or mean of both (ours). Published:
    long"""
    candidates: ChoiceRule = "long_short"
    """Zero-shot models: choose by both texts (long_short), by score (best), or take all (union).
    losh_sam2 also takes long, short and no_text."""
    chooser: str | None = None
    """Zero-shot models: choose the candidate by its overlap with this trained model's mask (ours).
    Needs long_short. null: the zero-shot model's own choice."""
    refine: Literal["sam2"] | None = None
    """sam2: refine the masks with SAM 2 (ours). It is prompted with the model's most confident
    masks; zero_shot.sam2 names it. Published: null"""
    precision: Precision
    """As train.precision. Published: fp32"""
    tf32: TF32 = False
    """As train.tf32. Published: true; convolutions (ReferFormer)"""
    batch_size: BatchSize
    """Clips per batch. Published: 3"""
    order: Literal["window", "file"]
    """Order of the samples. window: a window's expressions share features (ours); file: one clip
    per expression, in file order. Published: file"""
    epoch: _Epoch | None = None
    """Epoch to score: last, or one that train.keep_every kept; null: the best. Without validation
    the best is the last."""
    short_side: Side | None = None
    """Short side of the network's input, in pixels; null: as the model was trained."""
    long_side: Side | None = None
    """Limit of the input's long side; null: the model's, in proportion to short_side."""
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
    write_masks: bool = False
    """Write the scored masks to data/evaluate/DATASET/masks.zip. It has the benchmark's layout."""
    published_map: dict[str, Fraction] | None = None
    """Published mAP by dataset name, from 0 to 1, to print beside the result."""
    published_j_and_f: dict[str, Fraction] | None = None
    """Published J&F by dataset name, from 0 to 1, to print beside the result."""
    on_error: OnError
    """Stop at an unreadable sample, or skip it."""

    @model_validator(mode="after")
    def sides_agree(self) -> Self:
        if self.short_side and self.long_side and self.long_side < self.short_side:
            raise Conflict(
                "long_side must be at least short_side",
                {"long_side": None},
                {"short_side": self.long_side},
            )
        return self
