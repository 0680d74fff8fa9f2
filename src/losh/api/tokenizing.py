"""What a dataset keeps of a text encoder. A loader pickles it for each of its workers."""

import io
import pickle
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import cloudpickle
import torch
from torch import Tensor, nn
from torch.overrides import TorchFunctionMode

from losh.errors import UserError, first_line
from losh.inference.text_cache import TextCache
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.losh import Text
from losh.networks.losh.structures import TextIds
from losh.networks.losh.text_encoder import TextEncoder
from losh.networks.pretrained.frozen.weights import Weights

type Reader = Callable[[list[str]], Text]
"""Turns sentences into the network's input, on the CPU."""
type _Tokenize = Callable[[Sequence[str]], tuple[Tensor, Tensor]]


def reader_of(encoder: TextEncoder) -> Reader:
    """Return a reader that holds none of the network's weights, and never runs it."""
    if isinstance(encoder, FrozenText):
        return _Features(encoder.tower.weights, encoder.known)
    is_usual = getattr(encoder.tokenize, "__func__", None) is TextEncoder.tokenize
    return _Tokens(encoder.as_tokenizer() if is_usual else _OwnTokenizer.of(encoder))


class _Tokens:
    def __init__(self, tokenize: _Tokenize) -> None:
        self._tokenize = tokenize

    def __call__(self, sentences: list[str]) -> TextIds:
        return TextIds(*self._tokenize(sentences)).to("cpu")


class _Features:
    """SigLIP's features, by a tower of its own: `score` may move the network's to a GPU."""

    def __init__(self, weights: Weights, known: dict[str, Tensor]) -> None:
        self._weights, self._known, encoder = weights, known, FrozenText(weights)
        encoder.known = known
        self._cache = TextCache(encoder, torch.device("cpu"), fold=False)

    def __call__(self, sentences: list[str]) -> Text:
        return self._cache.inputs(sentences)

    def __reduce__(self) -> tuple[Any, ...]:
        # As bytes: a loader would open a file for each tensor. The tower is loaded again.
        return pickle.loads, (pickle.dumps(_Call(_Features, self._weights, self._known)),)


class _OwnTokenizer:
    """An own `tokenize`, which may read anything of its encoder and of the whole network.

    So it runs on a copy of both, whose weights are only shapes.

    Args:
        read: the tensors that it needs all the same.
    """

    def __init__(self, encoder: Any, read: list[Tensor]) -> None:
        self._encoder, self._read = encoder, read

    @classmethod
    def of(cls, encoder: TextEncoder) -> _OwnTokenizer:
        with _Reads() as reads, suppress(Exception):  # a closed vocabulary may lack these words
            encoder.tokenize(["the man on the left", "a dog"])
        return cls(_without_weights(encoder, reads.tensors, {}), reads.tensors)

    def __call__(self, sentences: Sequence[str]) -> tuple[Tensor, Tensor]:
        return self._encoder.tokenize(sentences)

    def __reduce__(self) -> tuple[Any, ...]:
        _Sender(file := io.BytesIO(), self._read).dump(
            _Call(_OwnTokenizer, self._encoder, self._read)
        )
        return pickle.loads, (file.getvalue(),)


class _Call:
    """Is unpickled as the result of a call."""

    def __init__(self, function: Callable[..., Any], *arguments: Any) -> None:
        self._call = function, arguments

    def __reduce__(self) -> tuple[Any, ...]:
        return self._call


class _Reads(TorchFunctionMode):
    """Collects the tensors that are given to torch's functions."""

    def __init__(self) -> None:
        super().__init__()
        self.tensors: list[Tensor] = []

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        for one in (*args, *(kwargs or {}).values()):
            parts = one if isinstance(one, list | tuple) else [one]
            self.tensors += [part for part in parts if isinstance(part, Tensor)]
        return func(*args, **kwargs or {})


def _emptied(tensor: Tensor, read: list[Tensor]) -> Tensor:
    """Return a tensor's shape without its values, unless it is read or may be a table of ids."""
    is_kept = not tensor.is_floating_point() or any(tensor is one for one in read)
    return tensor if is_kept else tensor.detach().to("meta")


def _attributes(module: nn.Module) -> dict[str, Any]:
    """Return a module's attributes without its hooks, which may hold a whole training."""
    hooks = {name: x for name, x in vars(nn.Module()).items() if name.endswith("_hooks")}
    return vars(module) | hooks


def _without_weights(value: Any, read: list[Tensor], copies: dict[int, Any]) -> Any:
    """Copy modules, and the containers that hold modules or weights. All else is shared."""
    if id(value) in copies:
        return copies[id(value)]
    if isinstance(value, Tensor):
        return _emptied(value, read)
    if isinstance(value, nn.Module):
        copy = copies[id(value)] = object.__new__(type(value))
        own = _attributes(value).items()
        _fill(copy, {name: _without_weights(one, read, copies) for name, one in own})
        return copy
    if type(value) not in (dict, list, tuple):
        return value
    items = [*value.values()] if isinstance(value, dict) else value
    if not any(isinstance(one, Tensor | nn.Module) for one in items):
        return value
    items = [_without_weights(one, read, copies) for one in items]
    return dict(zip(value, items, strict=True)) if isinstance(value, dict) else type(value)(items)


def _fill(module: nn.Module, attributes: dict[str, Any]) -> None:
    vars(module).update(attributes)


class _Sender(cloudpickle.Pickler):
    """Pickles lambdas too, and leaves out the weights of a network that one of them holds."""

    def __init__(self, file: io.BytesIO, read: list[Tensor]) -> None:
        super().__init__(file)
        self._read = read

    def reducer_override(self, obj: Any) -> Any:
        if isinstance(obj, Tensor):
            kept = _emptied(obj, self._read).detach()
            return (kept if kept.is_meta else kept.cpu()).__reduce_ex__(pickle.HIGHEST_PROTOCOL)
        if isinstance(obj, nn.Module):
            owner, own = type(obj).__name__, _attributes(obj).items()
            state = {name: _sendable(one, f"{owner}.{name}") for name, one in own}
            return object.__new__, (type(obj),), state, None, None, _fill
        return super().reducer_override(obj)


class _Trial(cloudpickle.Pickler):
    """Pickles a value up to the modules and tensors in it."""

    def persistent_id(self, obj: Any) -> int | None:
        return 0 if isinstance(obj, Tensor | nn.Module) else None


def _sendable(value: Any, name: str) -> Any:
    """Return an attribute, or a stand-in if it cannot be pickled, as a lock or an open file."""
    if not isinstance(value, int | float | str | None):
        try:
            _Trial(io.BytesIO()).dump(value)
        except Exception as error:  # its class decides which
            return _Call(_Unsent, f"{name}, which cannot be pickled ({first_line(error)})")
    return value


class _Unsent:
    """Stands for an attribute in a worker, and refuses its use."""

    def __init__(self, what: str) -> None:
        self._what = what

    def _refuse(self, *_: Any, **__: Any) -> Any:
        raise UserError(
            f"in a loader's worker, tokenize needs {self._what}",
            "Make it inside tokenize, or take num_workers=0",
        )

    def __reduce__(self) -> tuple[Any, ...]:
        return _Unsent, (self._what,)

    __call__ = __getattr__ = __getitem__ = __contains__ = __iter__ = __len__ = _refuse
    __enter__ = __exit__ = _refuse
