"""The section objects of params.yaml."""

from typing import ClassVar

from pydantic import Field

from losh.core.params import Fraction, NotNegative, PipelineParams, Section


class Losses(Section):
    """Weights of one stream's losses; 0 switches a loss off."""

    reference: NotNegative
    """Cross-entropy of the choice of one object, or of each member of a group."""
    count: NotNegative
    """Cross-entropy of whether a sentence means one object, several or none."""


class Parameters(PipelineParams):
    """LoSh over a video's candidates; read only if model.base is objects."""

    reads_frames: ClassVar[bool] = False

    d_model: int = Field(ge=4, le=8192, multiple_of=4)
    """Channels of the transformer, a multiple of num_heads."""
    num_heads: int = Field(ge=1, le=256)
    """Attention heads."""
    ffn_dim: int = Field(ge=1, le=65536)
    """Hidden channels of feed-forward layers."""
    dropout: Fraction
    """Dropout rate."""
    encoder_layers: int = Field(ge=1, le=64)
    """Encoder layers, shared by both streams."""
    decoder_layers: int = Field(ge=1, le=64)
    """Layers of the heads that score objects."""
    num_queries: int = Field(ge=2, le=100)
    """Maximum number of objects per scene in training; the largest are kept."""
    crop_side: int = Field(ge=32, le=1024, multiple_of=16)
    """Side in px at which zero_shot.matcher sees an object."""
    pictures: Fraction
    """Share of the training pictures on which the detector runs. The others train on their true
    boxes."""
    picture_repeats: int = Field(ge=1, le=1000)
    """How often an epoch repeats the sentences of those pictures."""
    layouts: Fraction
    """Share of the examples without pixels (true boxes only) that an epoch uses."""
    generated: float = Field(ge=0, le=1000)
    """Generated sentences per human one: plurals, ordinals, negation, motion and parts."""
    absent: Fraction
    """Share of the sentences that describe nothing in their scene."""
    noise: Fraction
    """Share of the scenes whose true boxes are disturbed to resemble detections."""
    losses: Losses
    """Weights of one stream's losses; 0 switches a loss off."""
