"""Build a model file's network, unless its header describes far more than its weights can fill."""

import math
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TypeVar

import torch
from torch import Tensor, nn
from torch.nn.modules.module import register_module_parameter_registration_hook

from losh.errors import UserError, is_out_of_memory

_Network = TypeVar("_Network", bound=nn.Module)
_SPARE_WEIGHTS, _SPARE_TENSORS = 50_000_000, 10_000
"""What a network may have beyond twice its file's. So small a misfit is built, and then named."""


class _TooLarge(BaseException):
    """Ends a network's construction; no Exception, which a library might handle."""


def build_for(path: Path, state: Mapping[str, Tensor], build: Callable[[], _Network]) -> _Network:
    """Return `build()`, the network for the weights `state` of the file at `path`.

    A construction that outgrows the weights is stopped before the layer in excess is initialised.
    Since code may build layers that it then drops, a second one on the meta device decides.

    Raises:
        UserError: the network has far more weights than the file.
    """
    held = _size(state)
    weights, tensors = 2 * held + _SPARE_WEIGHTS, 2 * len(state) + _SPARE_TENSORS
    if (network := _built_within(build, weights, tensors)) is not None:
        return network
    try:
        with torch.device("meta"):
            empty = _built_within(build, math.inf, tensors)
    except Exception:  # an own base's code may need real tensors
        return build()
    if empty is not None and (size := _size(empty.state_dict(keep_vars=True))) <= weights:
        return build()
    described = f"over {tensors:,} tensors" if empty is None else f"{size:,} weights"
    raise UserError(
        f"{path} describes a network of {described}, but holds only {held:,} weights",
        "Its header is damaged or was edited: restore the file",
    )


def _size(state: Mapping[str, Tensor]) -> int:
    return sum(x.numel() for x in set(state.values()))


def _built_within(build: Callable[[], _Network], weights: float, tensors: int) -> _Network | None:
    """Return None once the layers have more weights or tensors, or memory runs out."""
    thread = threading.get_ident()

    def count(module: nn.Module, name: str, weight: Tensor | None) -> None:
        nonlocal weights, tensors
        if (
            weight is not None
            and not nn.parameter.is_lazy(weight)
            and threading.get_ident() == thread
        ):
            weights, tensors = weights - weight.numel(), tensors - 1
            if min(weights, tensors) < 0:
                raise _TooLarge

    try:
        with register_module_parameter_registration_hook(count):
            return build()
    except (_TooLarge, MemoryError, RuntimeError) as error:
        if isinstance(error, _TooLarge) or is_out_of_memory(error):
            return None
        raise
