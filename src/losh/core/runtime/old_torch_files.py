"""Repack a file of PyTorch before 1.6 as a zip, the only form that `weights_only` reads since 2.16.

Such a file is five pickles (a magic number, a version, the machine, the content and the storages'
keys), and then each storage after its count of elements. Nothing is unpickled here.
"""

import pickle
import pickletools
import zipfile
from io import BytesIO
from pathlib import Path
from typing import Any, BinaryIO

_START = pickle.dumps(0x1950A86A20F9469CFC6C, protocol=2)
_BYTES = {
    f"torch {name}Storage": size
    for size, names in {
        1: "Bool Byte Char",
        2: "BFloat16 Half Short",
        4: "Float Int",
        8: "ComplexFloat Double Long",
    }.items()
    for name in names.split()
}


def as_zip(path: Path) -> BytesIO | None:
    """Return such a file's content as `torch.save` writes it today; None for any other file.

    Raises:
        EOFError: it is cut short.
        pickle.UnpicklingError: it is damaged, or has storages of an unknown kind.
    """
    with path.open("rb") as file:
        if file.read(len(_START)) != _START:
            return None
        try:
            _values(file), _values(file)
            content, sizes = _content(file)
            keys = [value for _, value, _ in _values(file) if isinstance(value, str)]
            storages = [(key, sizes[key]) for key in keys]
        except (ValueError, LookupError, TypeError) as error:
            raise (pickle.UnpicklingError if file.read(1) else EOFError)() from error
        with zipfile.ZipFile(packed := BytesIO(), "w") as archive:
            archive.writestr("archive/version", "3\n")
            archive.writestr("archive/data.pkl", content)
            for key, size in storages:
                if not 0 <= size <= path.stat().st_size - file.seek(8, 1):
                    raise EOFError
                archive.writestr(f"archive/data/{key}", file.read(size))
    packed.seek(0)
    return packed


def _values(file: BinaryIO) -> list[tuple[str, Any, int]]:
    """Return each instruction of the next pickle with its argument and place, memos resolved."""
    found, memo = list[tuple[str, Any, int]](), dict[Any, Any]()
    for code, value, place in pickletools.genops(file):
        if code.name.endswith("BINPUT"):
            memo[value] = found[-1][1]
        else:
            found.append((code.name, memo[value] if "BINGET" in code.name else value, place or 0))
    return found


def _content(file: BinaryIO) -> tuple[bytes, dict[str, int]]:
    """Return the next pickle as a zip holds it, and the bytes of each storage that it names."""
    start, values = file.tell(), _values(file)
    length = file.tell() - start
    file.seek(start)
    content, sizes = bytearray(file.read(length)), {}
    for i in reversed([i for i, (name, _, _) in enumerate(values) if name == "BINPERSID"]):
        # A storage is named by its kind, key, device, count and view. A zip has no view.
        kind, key, _, count, view = values[i - 6 : i - 1]
        if view[0] != "NONE":
            raise ValueError
        sizes[key[1]] = _BYTES[kind[1]] * count[1]
        del content[view[2] - start]
    return bytes(content), sizes
