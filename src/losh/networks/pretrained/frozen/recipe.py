"""What decides the frozen features of a frame; imports no network."""

from dataclasses import asdict
from typing import Any

from losh.core.media.resizing import InputSize
from losh.core.params import BackboneParams
from losh.errors import UserError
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
        self.aligned_side, self.layers = params.aligned_side, params.layers

    @property
    def widths(self) -> list[int]:
        """Channels of each encoder's features.

        Raises:
            UserError: the patch encoder lacks one of `layers`.
        """
        first, *others = (weights.config("vision") for weights in self.weights)
        if self.layers and max(self.layers) > (depth := first.get("num_hidden_layers", 12)):
            what = f"model.backbone.layers names {max(self.layers)}, but the encoder has {depth}"
            raise UserError(what, f"Take layers from 1 to {depth}, or null")
        width = first["hidden_size"] * len(self.layers or [None])
        return [width, *(config["hidden_size"] for config in others)]

    def as_json(self, size: InputSize) -> dict[str, Any]:
        """Return values that are equal exactly where a cache serves a model of this input size."""
        identities = [weights.identity for weights in self.weights]
        layers = {"layers": self.layers} if self.layers else {}
        return {"weights": identities, "aligned_side": self.aligned_side, **layers, **asdict(size)}

    def frame_bytes(self, height: int, width: int) -> list[int]:
        """Return the size of each encoder's features of one input of so many pixels."""
        cells = -(-height // ALIGNED_STRIDE) * -(-width // ALIGNED_STRIDE)
        counts = cells * (ALIGNED_STRIDE // STRIDE) ** 2, cells
        return [2 * count * width for count, width in zip(counts, self.widths, strict=False)]
