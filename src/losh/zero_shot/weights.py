"""What a zero-shot model has yet to download."""

from __future__ import annotations

from typing import TYPE_CHECKING

from losh.pretrained.weights import is_at_hand
from losh.runtime.hub import model_size
from losh.zero_shot import MODELS

if TYPE_CHECKING:
    from losh.params import ZeroShotParams


def missing_weights(model: str, params: ZeroShotParams) -> list[str]:
    """Return the hub names that a model of `MODELS`, or `sam2` alone, has yet to download."""
    names = [getattr(params, key) for key in MODELS.get(model, (model,))]
    return [name for name in names if not is_at_hand(name)]


def download_size(model: str, params: ZeroShotParams) -> int:
    """Return the bytes of `missing_weights`; the hub is asked only if there are any.

    Raises:
        UserError: see `model_size`.
    """
    return sum(map(model_size, missing_weights(model, params)))
