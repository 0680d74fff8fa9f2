"""MTTR's own section of params.yaml."""

from typing import Literal

from pydantic import Field

from losh.core.params import Fraction, NotNegative, Section
from losh.core.params.model import TransformerParams


class Losses(Section):
    """Weights of one stream's losses; 0 switches a loss off."""

    reference: NotNegative
    """Cross-entropy of "this query is the referred object". Published: 2.0"""
    focal: NotNegative
    """Focal loss of masks. Published: 2.0"""
    dice: NotNegative
    """Dice loss of masks. Published: 5.0"""
    no_object: Fraction
    """Class weight of queries without an object. Published: 0.1"""
    encoder_reference: NotNegative
    """Reference loss on the encoder's visual cells (ours). Published: 0"""
    encoder_reference_streams: Literal["long", "both"] = "both"
    """Streams that get this loss: long or both. With both, they share the long expression's
    target."""
    mask_stride: Literal[1, 2, 4]
    """Masks are compared at 1/stride of the input's size; larger is faster (ours). Published: 1"""


class Parameters(TransformerParams):
    """MTTR; read only if model.base is mttr."""

    kernel_dim: int = Field(ge=1, le=1024)
    """Channels of a mask kernel. Published: 8"""
    losses: Losses
    """Weights of one stream's losses; 0 switches a loss off."""
