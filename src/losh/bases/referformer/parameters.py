"""ReferFormer's own section of params.yaml."""

from pydantic import Field

from losh.core.params import DeformableParams, OneObjectLosses


class Parameters(DeformableParams):
    """ReferFormer; read only if model.base is referformer."""

    mask_layers: int = Field(ge=2, le=8)
    """1x1 convolutions of a query's own mask network. Published: 3"""
    mask_channels: int = Field(ge=1, le=256)
    """Channels between those convolutions. Published: 8"""
    losses: OneObjectLosses
    """Weights of one stream's losses; 0 switches a loss off."""
