"""Read other people's weight files: backbones, networks for flow, and released checkpoints."""

import re
import zipfile
from argparse import Namespace
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path, PosixPath
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.core.runtime.tensor_files import UNREADABLE, load_tensors
from losh.errors import UserError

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
    """Load a file's content on the CPU, without running its code.

    Raises:
        UserError: its download has failed. Other errors are those of `load_tensors`.
    """
    import torch  # takes seconds

    # A best score is often NumPy's number, whose maker had another name before NumPy 2.
    scalar: Any = np.float64().__reduce__()[0]
    numbers = [type(np.dtype(kind)) for kind in ("float32", "float64", "int32", "int64")]
    allowed = [*PLAIN, *numbers, np.dtype, scalar, (scalar, "numpy.core.multiarray.scalar")]
    already = torch.serialization.get_safe_globals()  # on exit, torch forgets all that we name
    with torch.serialization.safe_globals([one for one in allowed if one not in already]):
        try:
            return load_tensors(path, mmap=True)
        except UNREADABLE as error:
            if path.is_file() and (fault := _failed_download(path, error)):
                raise UserError(f"{path} is {fault}", "Fetch it again") from None
            raise


def _failed_download(path: Path, error: Exception) -> str | None:
    """Say what an unreadable file is, if it is not all that was published."""
    with path.open("rb") as file:
        start = file.read(1000)
    if re.match(rb"(\xef\xbb\xbf)?\s*<(!|html|head|\?xml)", start, re.IGNORECASE):
        return "a web page, which was saved in place of the weights"
    if start.startswith(b"version https://git-lfs"):
        return "a pointer of Git LFS, and not the weights"
    is_cut_zip = start.startswith(b"PK") and not zipfile.is_zipfile(path)
    # PyTorch before 1.6 wrote pickles, and then the numbers.
    is_cut_pickle = start.startswith(b"\x80") and re.search("EOF|truncated", repr(error))
    return "an incomplete download" if is_cut_zip or is_cut_pickle or not start else None


def state_dict_in(content: Any, wanted: Collection[str] = ()) -> "dict[str, Tensor]":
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


def largest_parts(names: Iterable[str], kept: Collection[str]) -> list[str]:
    """Return the shortest prefixes that cover `names` and none of `kept`."""

    def prefixes(name: str) -> list[str]:
        return [name.rsplit(".", cut)[0] for cut in range(name.count("."), -1, -1)]

    needed = {prefix for name in kept for prefix in prefixes(name)}
    return sorted({next((p for p in prefixes(name) if p not in needed), name) for name in names})


def _uncompiled(state: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values by the names that they have without `torch.compile`."""
    return {re.sub(r"\b_orig_mod\.", "", name): x for name, x in state.items()}
