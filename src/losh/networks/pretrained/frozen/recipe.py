"""What decides the frozen features of a frame; imports no network."""

from dataclasses import asdict
from typing import Any

from losh.core.media.resizing import InputSize
from losh.core.params import BackboneParams
from losh.networks.pretrained.frozen.weights import Weights

STRIDE = 16
"""Pixels of the network's input per patch, whatever the encoder's own patch size."""
ALIGNED_STRIDE = 32
"""Pixels per text-aligned embedding."""


class VisionRecipe:
    """The frozen encoders of `model.backbone`.

    Attributes:
        weights: of the patch encoder, and of the text-aligned one if there is one.
    """

    def __init__(self, params: BackboneParams) -> None:
        self.weights = [Weights(str(params.checkpoint), params.name, "model.backbone.checkpoint")]
        if params.aligned is not None:
            self.weights.append(Weights(params.aligned, "siglip", "model.backbone.aligned"))
        self.aligned_side = params.aligned_side

    @property
    def widths(self) -> list[int]:
        """Channels of each encoder."""
        return [weights.config("vision")["hidden_size"] for weights in self.weights]

    def as_json(self, size: InputSize) -> dict[str, Any]:
        """Return values that are equal exactly where a cache serves a model of this input size."""
        identities = [weights.identity for weights in self.weights]
        return {"weights": identities, "aligned_side": self.aligned_side, **asdict(size)}

    def frame_bytes(self, height: int, width: int) -> list[int]:
        """Return the size of each encoder's features of one input of so many pixels."""
        cells = -(-height // ALIGNED_STRIDE) * -(-width // ALIGNED_STRIDE)
        counts = cells * (ALIGNED_STRIDE // STRIDE) ** 2, cells
        return [2 * count * width for count, width in zip(counts, self.widths, strict=False)]
