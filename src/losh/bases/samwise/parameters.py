"""SAMWISE's own section of params.yaml."""

from math import gcd
from typing import Annotated, Any, ClassVar, Literal, Self

from pydantic import Field, model_validator

from losh.core.params import Fraction, NotNegative, PipelineParams, Section
from losh.core.params.section import Conflict


class Losses(Section):
    """Weights of one stream's losses; 0 switches a loss off."""

    focal: NotNegative
    """Focal loss of masks. Published: 1.0"""
    dice: NotNegative
    """Dice loss of a clip's masks as one volume. Published: 1.0"""
    correction: NotNegative
    """Cross-entropy of the correction head, from a clip's sixth frame on. Published: 1.0"""


class Parameters(PipelineParams):
    """SAMWISE; read only if model.base is samwise."""

    needs_sam2: ClassVar[bool] = True
    adapted_levels: ClassVar[tuple[int, ...]] = (2,)

    d_model: Literal[256]
    """Channels of SAM 2's tokens."""
    ffn_dim: int = Field(ge=1, le=65536)
    """Hidden channels of the correction head. Published: 128"""
    decoder_layers: Literal[1] = 1
    """One prediction."""
    num_queries: Literal[1] = 1
    """One mask."""
    dropout: Fraction
    """Dropout rate of the trained layers. Published: 0.1"""
    encoder_layers: int = Field(ge=1, le=64)
    """Most cross-attention blocks; all act on the tokens of SAM 2's neck."""
    adapter_dim: int = Field(ge=2, le=4096, multiple_of=2)
    """Channels of an adapter, a multiple of num_heads. Published: 256"""
    hsa_windows: list[Annotated[int, Field(ge=1, le=16)]] | None = Field(min_length=3, max_length=3)
    """Window sides of each adapter's attention across frames; null: none. Published: [8, 4, 2]"""
    correction_head: bool
    """Move the memory to another object if that fits the sentence better. Published: true"""
    object_score: bool
    """Empty the mask where SAM 2's object score is negative. No loss trains it. Published: true"""
    side: Annotated[int, Field(ge=64, le=4096, multiple_of=64)] | None
    """Pad frames to a square of this side in px; null: not (ours). Published: 1024"""
    chunk: int = Field(ge=1, le=64)
    """Frames per pass, in place of evaluate.chunk; 1: no memory. Published: 8"""
    losses: Losses
    """Weights of one stream's losses; 0 switches a loss off."""

    @model_validator(mode="before")
    @classmethod
    def _predicts_one_mask(cls, values: Any) -> Any:
        # params.yaml lacks these keys, so check has no committed value to advise.
        given = values if isinstance(values, dict) else {}
        if fix := {key: 1 for key in ("decoder_layers", "num_queries") if given.get(key, 1) != 1}:
            raise Conflict(f"it predicts one mask, so {' and '.join(fix)} must be 1", fix)
        return values

    @model_validator(mode="after")
    def _adapters_fit(self) -> Self:
        if self.adapter_dim % self.num_heads:
            raise Conflict(
                "adapter_dim must be a multiple of num_heads",
                {"num_heads": gcd(self.adapter_dim, self.num_heads)},
            )
        return self
