"""The light base pipeline's own section of params.yaml."""

from typing import ClassVar, Literal

from pydantic import Field

from losh.core.params import NotNegative, PipelineParams, Section


class Losses(Section):
    """Weights of one stream's losses; 0 switches a loss off."""

    reference: NotNegative
    """Cross-entropy of the choice among the queries (head: proposals)."""
    focal: NotNegative
    """Focal loss of masks (head: proposals)."""
    entropy: NotNegative = 0.0
    """Cross-entropy of masks (head: dense)."""
    dice: NotNegative
    """Dice loss of masks."""
    objectness: NotNegative
    """Cross-entropy of "an object covers this patch", which places the queries
    (head: proposals)."""


class Parameters(PipelineParams):
    """Our light head on frozen DINOv2 and SigLIP; read only if model.base is light."""

    backbone_stages: ClassVar[int] = 1

    head: Literal["dense", "proposals"] = "proposals"
    """dense (recipe my_videos) or proposals (recipe losh_jhmdb). dense scores each pixel against
    the sentence; proposals chooses among objects that are proposed without text."""
    d_model: int = Field(ge=4, le=8192, multiple_of=4)
    """Channels of the transformer, a multiple of num_heads."""
    num_heads: int = Field(ge=1, le=256)
    """Attention heads."""
    ffn_dim: int = Field(ge=1, le=65536)
    """Hidden channels of feed-forward layers."""
    dropout: float = Field(ge=0, le=1)
    """Dropout rate."""
    encoder_layers: int = Field(ge=1, le=64)
    """Encoder layers, shared by both streams."""
    decoder_layers: int = Field(ge=1, le=64)
    """Decoder layers."""
    num_queries: int = Field(ge=1, le=100)
    """Objects proposed in a frame (head: proposals)."""
    kernel_dim: int = Field(ge=1, le=1024)
    """Channels of the pixel features and of a mask kernel."""
    mask_stride: Literal[2, 4] = 4
    """Pixels of the input per cell of a mask; 2 suits small and thin objects (head: dense)."""
    alignment: NotNegative
    """Weight of SigLIP's similarity to the sentence in a query's score (head: proposals)."""
    losses: Losses
    """Weights of one stream's losses; 0 switches a loss off."""

    @property
    def needs_aligned(self) -> bool:
        """See PipelineParams."""
        return self.head == "proposals"

    @property
    def is_dense(self) -> bool:
        """See PipelineParams."""
        return self.head == "dense"
