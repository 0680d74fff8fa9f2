"""Read other people's weight files: backbones, networks for flow, and released checkpoints."""

from __future__ import annotations

import re
from argparse import Namespace
from collections.abc import Collection, Mapping
from pathlib import Path, PosixPath
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.core.runtime.files import load_tensors

if TYPE_CHECKING:
    from torch import Tensor

WRAPPERS = ("state_dict", "model_state_dict", "model", "model_state", "module", "net")
"""Keys under which training scripts save the weights. The first that holds some is read."""
PLAIN: list[Any] = [Namespace, SimpleNamespace, PosixPath]
"""What a file may hold besides tensors and plain values: its options. Loading them runs no code."""
CONVERSION = (
    "Give a .safetensors file or a PyTorch state dict, alone or under one of "
    f"{', '.join(WRAPPERS)}. To convert a file that you trust, load it by the code that wrote it, "
    'and run torch.save(model.state_dict(), "weights.pth")'
)
_OUTER = ("module.", "model.", "net.", "backbone.", "encoder.")
"""Prefixes of DataParallel, and of a module that holds the network, as in Lightning."""


def read_checkpoint(path: Path) -> Any:
    """Load a file's content on the CPU, without running its code; errors as `load_tensors`."""
    import torch  # takes seconds

    # A best score is often NumPy's number, whose maker had another name before NumPy 2.
    scalar: Any = np.float64().__reduce__()[0]
    numbers = [type(np.dtype(kind)) for kind in ("float32", "float64", "int32", "int64")]
    allowed = [*PLAIN, *numbers, np.dtype, scalar, (scalar, "numpy.core.multiarray.scalar")]
    already = torch.serialization.get_safe_globals()  # on exit, torch forgets all that we name
    with torch.serialization.safe_globals([one for one in allowed if one not in already]):
        return load_tensors(path, mmap=True)


def state_dict_in(content: Any, wanted: Collection[str] = ()) -> dict[str, Tensor]:
    """Return the weights in a file's content, without wrappers and prefixes; {} if it has none.

    Args:
        wanted: the network's own names, whose prefix stays. If they lie under a prefix, beside
            a head or a loss, only that part is returned.
    """
    import torch

    if not isinstance(content, Mapping):
        return {}
    for key in WRAPPERS:
        if inner := state_dict_in(content.get(key), wanted):
            return inner
    if not (content and all(map(torch.is_tensor, content.values()))):
        return {}
    state = _uncompiled({str(name).removeprefix("module."): x for name, x in content.items()})
    fitting = []
    for prefix in _OUTER if state.keys().isdisjoint(wanted) else ():
        part = {k.removeprefix(prefix): x for k, x in state.items() if k.startswith(prefix)}
        inner = state_dict_in(part, wanted)
        if len(part) == len(state):
            return inner
        if not inner.keys().isdisjoint(wanted):
            fitting.append(inner)
    return fitting[0] if len(fitting) == 1 else state  # of two networks, the user must choose


def _uncompiled(state: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values by the names that they have without `torch.compile`."""
    return {re.sub(r"\b_orig_mod\.", "", name): x for name, x in state.items()}
