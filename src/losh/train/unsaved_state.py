"""Find, save and restore what a training changes outside of the `state_dict`, such as a counter."""

import sys
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from enum import Enum
from functools import partial
from inspect import isfunction
from numbers import Number
from operator import setitem
from types import FunctionType, SimpleNamespace
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from losh.networks.losh.own_encoders import OwnBackbone, OwnTextEncoder
from losh.train.serialization import NotPlain, Packed, checksum, pack, unpack

ADVICE = (
    "Make each such object in `__init__`, or put it into Trainer.saved_too. If each step sets it "
    "anew, name it in the base's `recomputed_attributes` (docs/research.md#a-warm-up-of-a-loss)"
)
_OF_TORCH = vars(nn.Module()).keys()
"""A module's mode, hooks and registries."""
_CACHES = ("losh.networks.pretrained.", "losh.networks.losh.frozen_text")
"""Their classes load frozen networks and features on demand."""
Place = tuple[str | int, ...]
"""The attributes, keys and indices that lead to a value. Names such as `__x__` are not shown."""


class _Members(NamedTuple):
    """The attributes or items of an object, and what sets one; None if nothing can."""

    owner: Any
    values: dict[Any, Any]
    put: Callable[[Any, Any], None] | None = None


class _Leaf(NamedTuple):
    """A plain value at a place."""

    place: Place
    checksum: int
    packed: Packed | None
    """None: a resumed training could not put it back."""


class ChangedAttributes:
    """Compares the attributes of a training with those that it had when this object was made.

    It sees numbers, texts, arrays, tensors and random generators, also in containers, on a class
    and behind a function that is an attribute, as well as frozen weights and buffers that are not
    persistent. It sees neither global variables nor into methods.

    Args:
        roots: the objects below which it looks, by name.
        saved: returns the objects that are saved in another way, or need no saving.
        ignored: places that need no saving.
    """

    def __init__(
        self,
        roots: Mapping[str, object],
        saved: Callable[[], Iterable[object]],
        ignored: Collection[Place] = (),
    ) -> None:
        self._roots, self._saved, self._ignored = roots, saved, ignored
        self._owners: dict[Place, _Members] = {}
        self._places: dict[int, Place] = {}
        self._originals: dict[int, Any] = {}
        self._ever_changed: set[Place] = set()
        self._sums = {leaf.place: leaf.checksum for leaf in self._leaves(is_first=True)}

    def changes(self) -> tuple[dict[Place, Packed], set[str]]:
        """Return the changed values for `restore`, and the names of those that it could not set."""
        values, lost = {}, set()
        for place, total, packed in self._leaves():
            if place in self._ever_changed or total != self._sums.get(place):
                if packed is None:
                    lost.add(_name(place))
                else:
                    values[place] = packed
        self._ever_changed |= values.keys()
        return values, lost

    def restore(self, values: Mapping[Place, Packed], device: torch.device) -> set[str]:
        """Set the values of an earlier run's `changes`; return the names of those that fail."""
        lost = set()
        for place, packed in values.items():
            if self.is_recomputed(name := _name(place)):
                continue
            try:
                owner, key = self._owners[place[:-1]], place[-1]
                value = unpack(packed, there := owner.values.get(key), device)
                if value is not there or key not in owner.values:
                    owner.put(key, value)  # type: ignore[misc]
            except Exception:  # setting runs others' code
                lost.add(name)
        self._ever_changed |= values.keys()
        return lost

    def is_recomputed(self, name: str) -> bool:
        """Whether `recomputed_attributes` of a layer or root has a part of this dotted name."""
        return not self._recomputed().isdisjoint(name.split("."))

    @contextmanager
    def caching(self) -> Iterator[None]:
        """Take what the block alone changes, and what cannot be restored, for a cache."""
        before = {leaf.place: leaf.checksum for leaf in self._leaves()}
        yield
        for place, total, packed in self._leaves():
            if packed is None and before.get(place) == self._sums.get(place):
                self._sums[place] = total

    def _recomputed(self) -> set[str]:
        roots = self._roots.values()
        layers = [one for root in roots if isinstance(root, nn.Module) for one in root.modules()]
        return {
            key for one in (*roots, *layers) for key in getattr(one, "recomputed_attributes", ())
        }

    def _leaves(self, is_first: bool = False) -> Iterator[_Leaf]:
        saved, recomputed = {id(one): one for one in self._saved()}, self._recomputed()
        seen = dict(saved)  # with the objects, since a freed one's id may come back

        def in_place(value: Any) -> bool:
            if id(value) in saved:
                raise NotPlain
            if is_first:
                self._originals[id(value)] = value
            return id(value) in self._originals or isinstance(value, nn.Parameter)

        def read(place: Place, value: Any, owner: _Members | None) -> Iterator[_Leaf]:
            """`owner` is the object that held this place at first, if there was one."""
            is_output = isinstance(value, Tensor) and value.grad_fn is not None  # of the last step
            if is_output or id(value) in seen or place[-1] in recomputed or place in self._ignored:
                return
            with suppress(NotPlain, RecursionError):  # a container may hold itself
                packed = pack(value, in_place)
                is_settable = owner is not None and (owner.put is not None or packed[2])
                yield _Leaf(place, checksum(packed), packed if is_settable else None)
                return
            if isinstance(value, Number | Enum):
                yield _Leaf(place, checksum(repr(value)), None)
                return
            seen[id(value)], members = value, _members(value)
            if is_first:
                self._owners[place], self._places[id(value)] = members, place
            place = self._places.get(id(value), place)  # a new reference may have led here first
            first = self._owners.get(place)
            first = first if first and type(first.owner) is type(value) else None
            for key, item in members.values.items():
                with suppress(Exception):  # reading runs others' code, and must not end a training
                    yield from read((*place, key), item, first)

        for name, root in self._roots.items():
            yield from read((name,), root, None)


def saved_weights(model: nn.Module) -> list[Tensor]:
    """Return the tensors that a checkpoint restores: trained weights and persistent buffers."""
    state = model.state_dict(keep_vars=True).values()
    return [x for x in state if not isinstance(x, nn.Parameter) or x.requires_grad]


def _name(place: Place) -> str:
    return ".".join(part for part in map(str, place) if not part.startswith("__"))


def _members(value: Any) -> _Members:
    """Return those of a container, a layer, or an object of this package or its user."""
    if isinstance(value, Mapping):
        return _items(value)
    if isinstance(value, list | tuple | deque):
        put = None if isinstance(value, tuple) else partial(setitem, value)
        return _Members(value, dict(enumerate(value)), put)
    if isinstance(value, type):
        if _is_of_a_library(value) or value.__module__.startswith(_CACHES):
            return _Members(value, {})
        found = {k: x for k, x in vars(value).items() if not (k[:2] == "__" or isfunction(x))}
        return _Members(value, found, partial(setattr, value))
    if type(value).__module__.startswith(_CACHES):
        return _Members(value, {})
    classes = [kind for kind in type(value).__mro__ if not _is_of_a_library(kind)]
    if not (classes or isinstance(value, nn.Module | SimpleNamespace)):
        return _Members(value, _bound_values(value))
    slots = (k for kind in classes for k in vars(kind).get("__slots__", ()) if k[:2] != "__")
    found = {key: getattr(value, key) for key in slots if hasattr(value, key)}
    found |= {k: x for k, x in getattr(value, "__dict__", {}).items() if k not in _OF_TORCH}
    if isinstance(value, nn.Module):
        found |= dict(value.named_parameters(recurse=False)) | dict(value.named_children())
        found |= dict(value.named_buffers(recurse=False))
        # weight_norm, spectral_norm and pruning derive a weight from saved ones in each pass.
        saved = dict(value.named_parameters(recurse=False)).keys()
        found = {k: x for k, x in found.items() if saved.isdisjoint({f"{k}_v", f"{k}_orig"})}
    if isinstance(value, OwnBackbone | OwnTextEncoder):
        del found["net"]  # else all of the network would be named as a part of this encoder
    found |= {f"__class_{i}__": kind for i, kind in enumerate(classes)}
    return _Members(value, found, partial(setattr, value))


def _items(mapping: Any) -> _Members:
    """Name an item by its position if its key, such as a weight, cannot be written down."""
    keys = {key if type(key) in (str, int) else f"#{i}": key for i, key in enumerate(mapping)}
    found = {}
    for name, key in keys.items():
        with suppress(Exception):  # OmegaConf resolves a value only now, and may fail
            found[name] = mapping[key]

    def put(name: Any, value: Any) -> None:
        mapping[keys[name] if str(name).startswith("#") else name] = value

    return _Members(mapping, found, put)


def _bound_values(value: Any) -> dict[str, Any]:
    """Return what a callable attribute carries, such as the criterion behind a base's lambda.

    Otherwise that criterion's counter would be lost in a resume, unnoticed.
    """
    if isinstance(value, partial):
        return {"func": value.func, "args": value.args, **value.keywords}
    if not isfunction(value) or _is_of_a_library(value):
        return {"self": value.__self__} if hasattr(type(value), "__self__") else {}
    found = {"defaults": value.__defaults__, "keywords": value.__kwdefaults__}
    for name, cell in zip(value.__code__.co_freevars, value.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            found[name] = cell.cell_contents
    return found


def _is_of_a_library(kind: type | FunctionType) -> bool:
    package = (kind.__module__ or "").partition(".")[0]
    file = getattr(sys.modules.get(package), "__file__", None) or ""
    return package != "losh" and (package in sys.stdlib_module_names or "-packages/" in file)
