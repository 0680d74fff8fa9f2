"""Notice numbers and tensors that change during a training, and that its checkpoint lacks."""

import sys
import zlib
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from numbers import Number
from types import FunctionType, SimpleNamespace
from typing import Any

import numpy as np
from torch import Tensor, nn

from losh.networks.losh.own_encoders import OwnBackbone, OwnTextEncoder

ADVICE = (
    "Make each a persistent buffer of the network, or put it into Trainer.saved_too. If each step "
    "sets it anew, name it in the base's `recomputed_attributes` "
    "(docs/research.md#a-warm-up-of-a-loss)"
)
_OF_TORCH = vars(nn.Module()).keys()
"""A module's mode, hooks and registries."""
_CACHES = ("losh.networks.pretrained.", "losh.networks.losh.frozen_text")
"""Their classes load frozen networks and features on demand."""


def unsaved_values(model: nn.Module, step: nn.Module, saved: Iterable[object]) -> dict[str, int]:
    """Return a checksum of each attribute that a resumed training would not get back.

    That is plain numbers, arrays and tensors, also in containers, closures and on a class, as well
    as frozen weights and buffers that are not persistent. Global variables are not seen.

    Args:
        step: holds the criterion.
        saved: the further objects of the checkpoint.
    """
    state = model.state_dict(keep_vars=True).values()
    kept = [x for x in state if not isinstance(x, nn.Parameter) or x.requires_grad]
    seen, sums = {id(one) for one in (*kept, *saved)}, dict[str, int]()
    for name, data in (one for root in (model, step) for one in _leaves("", root, seen)):
        sums[name] = zlib.crc32(data, sums.get(name, 0))
    harmless = {key for one in model.modules() for key in getattr(one, "recomputed_attributes", ())}
    return {name: x for name, x in sums.items() if name.rpartition(".")[2] not in harmless}


def _leaves(name: str, value: Any, seen: set[int]) -> Iterator[tuple[str, bytes]]:
    """Yield the bytes of all that lies below a value, each by the attribute that holds it."""
    with suppress(Exception):  # reading runs others' code, and a warning is not worth a training
        yield from _read(name, value, seen)


def _read(name: str, value: Any, seen: set[int]) -> Iterator[tuple[str, bytes]]:
    if isinstance(value, Number):
        yield name, repr(value).encode()
    if value is None or isinstance(value, Number | str) or id(value) in seen:
        return
    seen.add(id(value))
    if isinstance(value, Tensor):
        if value.grad_fn is None and not value.is_meta:  # else it is an output of the last step
            x = value.detach().cpu().to_dense()
            if x.is_quantized or (x.is_floating_point() and x.itemsize < 4):  # NumPy lacks most
                x = x.dequantize()
            yield name, x.numpy(force=True).tobytes()
    elif isinstance(value, np.ndarray):
        yield name, value.tobytes()
    elif isinstance(value, Mapping | list | tuple | set | deque):
        for item in _values(value) if isinstance(value, Mapping) else value:
            yield from _leaves(name, item, seen)
    else:
        for key, item in _attributes(value).items():
            yield from _leaves(f"{name}.{key}".lstrip("."), item, seen)


def _values(mapping: Mapping[Any, Any]) -> Iterator[Any]:
    """Yield those that can be read: OmegaConf resolves a value only then, and may fail."""
    for key in mapping:
        with suppress(Exception):
            yield mapping[key]


def _attributes(value: Any) -> dict[str, Any]:
    """Return those of a layer, or of an object of this package or its user; not a tokenizer's."""
    if type(value).__module__.startswith(_CACHES):
        return {}
    classes = [kind for kind in reversed(type(value).__mro__) if not _is_of_a_library(kind)]
    if not (classes or isinstance(value, nn.Module | SimpleNamespace)):
        return _bound_values(value)
    found = {k: x for kind in classes for k, x in vars(kind).items() if not k.startswith("__")}
    found |= {k: x for k, x in getattr(value, "__dict__", {}).items() if k not in _OF_TORCH}
    if isinstance(value, nn.Module):
        found |= dict(value.named_parameters(recurse=False)) | dict(value.named_children())
        found |= dict(value.named_buffers(recurse=False))
        # weight_norm, spectral_norm and pruning derive a weight from saved ones in each pass.
        saved = dict(value.named_parameters(recurse=False)).keys()
        found = {k: x for k, x in found.items() if saved.isdisjoint({f"{k}_v", f"{k}_orig"})}
    if isinstance(value, OwnBackbone | OwnTextEncoder):
        del found["net"]  # else all of the network would be named as a part of this encoder
    return found


def _bound_values(value: Any) -> dict[str, Any]:
    """Return what a method, partial or closure carries, such as the criterion behind a lambda."""
    if isinstance(value, partial):
        return {"func": value.func, "args": value.args, **value.keywords}
    if not isinstance(value, FunctionType) or _is_of_a_library(value):
        return {"self": value.__self__} if hasattr(type(value), "__self__") else {}
    found = {"defaults": value.__defaults__, **(value.__kwdefaults__ or {})}
    for name, cell in zip(value.__code__.co_freevars, value.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            found[name] = cell.cell_contents
    return found


def _is_of_a_library(kind: type | FunctionType) -> bool:
    package = (kind.__module__ or "").partition(".")[0]
    file = getattr(sys.modules.get(package), "__file__", None) or ""
    return package != "losh" and (package in sys.stdlib_module_names or "-packages/" in file)
