"""Turn numbers, tensors, arrays and containers of them into what `load_tensors` reads, and back."""

import random
import zlib
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from operator import is_
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

Packed = tuple[str, Any, bool]
"""A value's kind, its content, and whether to write it into the object that is there."""
_ATOMS = type(None), bool, int, float, str, torch.Size, torch.dtype, torch.device
_LISTS = {kind.__name__: kind for kind in (list, tuple, set, frozenset)}
_DICTS = {kind.__name__: kind for kind in (dict, OrderedDict, Counter, defaultdict)}
_STATES: dict[Any, tuple[Callable[..., Any], Callable[..., Any]]] = {
    torch.Generator: (torch.Generator.get_state, torch.Generator.set_state),
    random.Random: (random.Random.getstate, random.Random.setstate),
    np.random.RandomState: (np.random.RandomState.get_state, np.random.RandomState.set_state),
    np.random.Generator: (
        lambda one: one.bit_generator.state,
        lambda one, state: setattr(one.bit_generator, "state", state),
    ),
    Optimizer | LRScheduler: (lambda one: one.state_dict(), lambda one, x: one.load_state_dict(x)),
}
"""Objects of libraries -> how their state is read and set."""


class NotPlain(Exception):
    """A value is, or holds, an object that `pack` does not take."""


def pack(value: Any, in_place: Callable[[Any], bool]) -> Packed:
    """Return a copy of a value on the CPU.

    Args:
        in_place: says of a tensor or container whether `unpack` must fill the object that it finds,
            since others may refer to it. It may raise NotPlain.
    """
    kind = type(value)
    if kind in _ATOMS:
        return "atom", value, False
    content: Any
    if isinstance(value, Tensor) and not value.is_meta:
        fills, x = in_place(value), value.detach().as_subclass(Tensor)
        return "tensor" if x.is_cpu else "device", x.to("cpu", copy=True), fills
    if isinstance(value, np.ndarray | np.generic) and value.dtype.kind in "biufc":
        data = torch.from_numpy(np.frombuffer(value.tobytes(), np.uint8).copy())
        name, content = (
            "array" if kind is np.ndarray else "scalar",
            (value.dtype.str, value.shape, data),
        )
    elif kind in _LISTS.values():
        name, content = kind.__name__, [pack(item, in_place) for item in value]
    elif kind is deque:
        name, content = "deque", ([pack(item, in_place) for item in value], value.maxlen)
    elif kind in _DICTS.values():
        if any(isinstance(key, Tensor) for key in value):  # a copy would be another key
            raise NotPlain
        name, content = kind.__name__, [[pack(x, in_place) for x in one] for one in value.items()]
    elif access := _access_to_state(value):
        return "state", pack(access[0](value), lambda _: False), in_place(value)
    else:
        raise NotPlain
    return name, content, in_place(value)


def unpack(packed: Packed, there: Any, device: torch.device) -> Any:
    """Return the value that was packed; it may be `there`, the object now in its place, refilled.

    Args:
        device: takes the tensors that were not on the CPU.

    Raises:
        TypeError: it takes an object of its kind, and `there` is none.
    """
    name, content, in_place = packed
    if name == "atom":
        return content
    if name == "state":
        if not (access := _access_to_state(there)):
            raise TypeError("nothing takes the state")
        access[1](there, unpack(content, None, device))
        return there
    if name in ("tensor", "device"):
        value = content.to(device if name == "device" else "cpu", copy=True)
        if not (in_place and isinstance(there, Tensor)):
            return value
        if (there.shape, there.dtype) == (value.shape, value.dtype):
            there.data.copy_(value)
        else:
            there.data = value
        return there
    if name in ("array", "scalar"):
        dtype, shape, data = content
        value = np.frombuffer(data.numpy().tobytes(), dtype).reshape(shape).copy()
        if in_place and isinstance(there, np.ndarray) and there.shape == value.shape:
            there[...] = value
            return there
        return value if name == "array" else value[()]
    old = there if type(there).__name__ == name else None
    if name in _DICTS:
        keys = [unpack(key, None, device) for key, _ in content]
        values = (
            unpack(x, (old or {}).get(k), device) for k, (_, x) in zip(keys, content, strict=True)
        )
        return _filled(old, _DICTS[name], dict(zip(keys, values, strict=True)), in_place)
    items, longest = content if name == "deque" else (content, None)
    earlier = dict(enumerate(old or ()))
    value = [unpack(item, earlier.get(i), device) for i, item in enumerate(items)]
    is_same = len(earlier) == len(value) and all(map(is_, earlier.values(), value, strict=True))
    if in_place and isinstance(old, tuple) and is_same:
        return old
    if not (in_place and isinstance(old, list | set | deque)):
        return deque(value, longest) if name == "deque" else _LISTS[name](value)
    old.clear()
    (old.update if isinstance(old, set) else old.extend)(value)
    return old


def _filled(old: Any, kind: Any, items: dict[Any, Any], in_place: bool) -> Any:
    if old is None and kind is defaultdict:
        raise TypeError("the defaultdict's factory is unknown")
    mapping = kind() if old is None else old if in_place else old.copy()
    mapping.clear()
    for key, value in items.items():  # a Counter's update would add
        mapping[key] = value
    return mapping


def _access_to_state(value: Any) -> tuple[Callable[..., Any], Callable[..., Any]] | None:
    return next((access for kind, access in _STATES.items() if isinstance(value, kind)), None)


def checksum(packed: Any, start: int = 0) -> int:
    """Return the CRC-32 of a result of `pack`."""
    if isinstance(packed, list | tuple):
        for part in packed:
            start = checksum(part, start)
        return start
    if not isinstance(packed, Tensor):
        return zlib.crc32(f"{packed!r},".encode(), start)
    x = packed.to_dense()
    if x.is_quantized or (x.is_floating_point() and x.itemsize < 4):  # NumPy lacks most
        x = x.dequantize()
    return zlib.crc32(x.numpy(force=True).tobytes(), checksum(x.shape, start))
