"""SgMg's own section of params.yaml."""

from pydantic import Field

from losh.core.params import DeformableParams, NotNegative, OneObjectLosses


class Losses(OneObjectLosses):
    """Weights of one stream's losses; `_low` ones are of the masks before the refinement."""

    focal_low: NotNegative
    """Focal loss of masks before the refinement. Published: 2.0"""
    dice_low: NotNegative
    """Dice loss of masks before the refinement. Published: 5.0"""


class Parameters(DeformableParams):
    """SgMg; read only if model.base is sgmg."""

    feature_levels: int = Field(ge=2, le=8)
    """Encoder levels from stride 8 on; the input's sides need 8 * 2^levels + 1 px. Published: 4"""
    losses: Losses
    """Weights of one stream's losses; 0 switches a loss off."""

    @property
    def min_side(self) -> int:
        """Smallest side of an input, in pixels: it gives the coarsest map 3 cells."""
        return 8 * 2**self.feature_levels + 1
