"""The frozen encoders that the section `model` names."""

from losh.core.params import ModelParams
from losh.networks.pretrained.frozen.recipe import VisionRecipe
from losh.networks.pretrained.frozen.weights import Weights, text_weights


def frozen_weights(model: ModelParams) -> list[Weights]:
    """Return the weights that a model uses and its file does not hold."""
    vision = VisionRecipe(model.backbone).weights if model.backbone.is_frozen else []
    text = text_weights(model.text_encoder)
    return [*vision, *([text] if text else [])]


def identities(model: ModelParams) -> dict[str, str]:
    """Return parameter -> `Weights.identity`; a UserError for a name that is not pinned."""
    return {weights.key: weights.identity for weights in frozen_weights(model)}
