"""What the stage check refuses of frozen encoders and their cache."""

from losh.core.params import Params, ZeroShotParams
from losh.core.runtime.hub import model_identity
from losh.errors import UserError
from losh.networks.pretrained.frozen.named import frozen_weights
from losh.networks.pretrained.frozen.weights import Weights, text_weights

_USUAL = {
    "dinov2": "facebook/dinov2-small@ed25f3a31f01632728cabb09d1542f84ab7b0056",
    "siglip": ZeroShotParams().matcher,
}
JHMDB_SIZE = 240, 320
JHMDB_CLIPS = {
    "published": (0, 928),
    "halves": (461, 467),
    "swapped": (467, 461),
    "dev": (337, 124),
}
"""Split -> so many training and scored clips."""


def check_features(params: Params) -> None:
    """Fetch the frozen encoders of a training.

    Raises:
        UserError: an encoder cannot be fetched or is of another kind, or the parameters ask for
            what frozen encoders or a cache cannot do.
    """
    if params.train.epochs == 0:
        return
    require_frozen_settings(params)
    for weights in frozen_weights(params.model):
        weights.config("vision")


def require_frozen_settings(params: Params) -> None:
    """Refuse, by a UserError, what frozen encoders or their cache cannot do."""
    for weights in frozen_weights(params.model):
        _require_pinned(weights)
    if text_weights(params.model.text_encoder) and params.train.text_encoder_learning_rate:
        raise UserError(
            "SigLIP's text tower is frozen",
            "Set train.text_encoder_learning_rate to 0",
            {"train.text_encoder_learning_rate": 0.0},
        )
    if params.caches_frames and (key := _uncacheable(params)):
        raise UserError(
            f"params.yaml: {key} changes the frames in every epoch, but their features are cached",
            "Switch it off, or set train.cache_features to false (much slower)",
            {"train.cache_features": False},
        )


def _require_pinned(weights: Weights) -> None:
    """Refuse a name without a commit, and give the name with one: a model file stores only that."""
    try:
        _ = weights.identity
    except UserError as error:
        pinned = _USUAL[weights.kind]
        if "/" in weights.name:
            try:
                pinned = model_identity(weights.name)
            except UserError:
                raise error from None
        advice = "Give a folder, or owner/name@COMMIT"
        raise UserError(error.what, advice, {weights.key: pinned}) from None


def _uncacheable(params: Params) -> str | None:
    """Return the first augmentation that a cache cannot serve."""
    changes = params.train.augmentation
    kinds = [params.datasets[name].kind for name in params.train.datasets]
    switched_on = {
        "train.flip": params.train.flip,
        "train.augmentation.short_sides": changes.short_sides,
        "train.augmentation.long_side": changes.long_side,
        "train.augmentation.crop.probability": changes.crop.probability,
        "train.augmentation.colour": changes.colour.is_on,
        "train.augmentation.clips": changes.clips != "windows",
        "frames.window above 1 on pictures": params.frames.window > 1
        and any(kind.startswith("refcoco") for kind in kinds),
    }
    return next((key for key, value in switched_on.items() if value), None)
