"""Refuse a model file whose header describes far more than its weights can fill."""

from collections.abc import Callable, Mapping
from pathlib import Path

import torch
from torch import Tensor, nn

from losh.errors import UserError

_SPARE_WEIGHTS = 50_000_000
"""What a network may have beyond twice its file's. So small a misfit is built, and then named."""


def require_filled(path: Path, state: Mapping[str, Tensor], build: Callable[[], nn.Module]) -> None:
    """Count the weights of `build()` on the meta device, where they take no memory.

    Raises:
        UserError: they are far more than `state`, the weights of the file at `path`.
    """
    try:
        with torch.device("meta"):
            described = _size(build().state_dict(keep_vars=True))
    except Exception:  # a library may need real tensors; the real build repeats any other error
        return
    if described > 2 * (held := _size(state)) + _SPARE_WEIGHTS:
        raise UserError(
            f"{path} describes a network of {described:,} weights, but holds only {held:,}",
            "Its header is damaged or was edited: restore the file",
        )


def _size(state: Mapping[str, Tensor]) -> int:
    return sum(x.numel() for x in set(state.values()))
