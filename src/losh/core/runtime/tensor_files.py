"""Load a file of tensors without running its code, and say why one cannot be read."""

import pickle
import re
import zipfile
from pathlib import Path
from typing import Any

from safetensors import SafetensorError

from losh.core.runtime.files import note_read
from losh.core.runtime.old_torch_files import as_zip

UNREADABLE = (
    OSError,
    EOFError,
    RuntimeError,
    pickle.UnpicklingError,
    ValueError,
    KeyError,
    SafetensorError,
)
"""Errors of `load_tensors` for a file that it cannot read."""
NOT_TENSORS = "it is not a file of tensors and plain values"


def load_tensors(path: Path, mmap: bool = False) -> Any:
    """Load a .safetensors file, or a PyTorch file of tensors and plain values, on the CPU.

    Raises:
        one of UNREADABLE: give it to `reason_of`.
    """
    import torch  # takes seconds: stages without tensors do without
    from safetensors.torch import load_file

    note_read(path)
    if path.suffix == ".safetensors":
        return load_file(path)
    mmap = mmap and zipfile.is_zipfile(path)  # files of PyTorch before 1.6 cannot be mapped
    return torch.load(as_zip(path) or path, map_location="cpu", weights_only=True, mmap=mmap)


def reason_of(error: Exception) -> str:
    """Return in one line why `load_tensors` cannot read a file.

    PyTorch's own message advises to load without weights_only, which runs any code in the file.
    """
    text = str(error)
    if "not in the zipfile format" in text:  # where a library calls `torch.load` itself
        return f"{NOT_TENSORS}, or is of PyTorch before 1.6; save it again as .safetensors"
    if isinstance(error, pickle.UnpicklingError) or "weights_only" in text:
        name = re.search(r"(?:GLOBAL|global:?|class) `?([\w.]+\.\w+)", text)
        if name and "nsupported" in text:
            return f"it holds more than tensors: {name[1]}"
        return NOT_TENSORS
    if isinstance(error, EOFError) or (isinstance(error, KeyError) and " " not in text):
        return NOT_TENSORS
    return (text.strip() or type(error).__name__).splitlines()[0].split(". ")[0].rstrip(".")
