"""A model on a CUDA device computes nothing on the CPU, tested without a GPU on fake tensors.

A fake tensor has shape, type and device but no numbers: operations on two devices fail, and so do
those that would wait for the GPU to read a number.
"""

import traceback
from collections.abc import Iterator
from dataclasses import fields, is_dataclass, replace
from typing import Any

import pytest
import torch
from fixtures.small_models import (
    PIPELINES,
    small_clips,
    small_model,
    words,
)
from torch._subclasses.fake_tensor import FakeTensorMode
from torch.func import functional_call
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.optim import AdamW
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves

from losh.networks.losh.structures import copy_to
from losh.train.trainer import update_weights

CUDA = torch.device("cuda:0")
SIZE = (96, 128)


def on_cuda(x: Any, mode: FakeTensorMode) -> Any:
    """Copy a value with all its tensors fake."""
    if isinstance(x, torch.Tensor):
        with mode:
            return torch.empty(x.shape, dtype=x.dtype, device=CUDA, requires_grad=x.requires_grad)
    if isinstance(x, list):
        return [on_cuda(one, mode) for one in x]
    if is_dataclass(x) and not isinstance(x, type):
        parts = {field.name: on_cuda(getattr(x, field.name), mode) for field in fields(x)}
        return replace(x, **parts)
    return x


@pytest.fixture
def mode() -> Iterator[FakeTensorMode]:
    """Fake tensors; the other attention kernels would query the GPU."""
    with sdpa_kernel(SDPBackend.MATH):
        yield FakeTensorMode(allow_non_fake_inputs=True)


@pytest.mark.parametrize("joint", [False, True])
@pytest.mark.parametrize("base", PIPELINES)
@pytest.mark.integration
def test_a_prediction_stays_on_its_device(base: str, joint: bool, mode: FakeTensorMode) -> None:
    model = small_model(base=base, backbone={"name": "resnet50", "checkpoint": None})
    given = on_cuda([small_clips(size=SIZE), words((5, 3)), words((2, 3), seed=1)], mode)
    weights = {name: on_cuda(value, mode) for name, value in model.state_dict().items()}
    with mode, torch.no_grad():
        output = functional_call(model, weights, (*given,), {"joint": joint, "last_only": True})
    streams = [output.long, output.short] if joint else [output.long]
    made = [x for layers in streams for layer in layers for x in (layer.masks, layer.scores)]
    assert len(made) == 2 * len(streams)
    assert all(x.device == CUDA for x in [*made, *output.video.levels])


class Waits(TorchDispatchMode):
    """Notes each operation at which the host would wait for the GPU, and by which line of ours.

    A number that is read is 1, and of a mask four elements are taken: fake tensors hold none.
    """

    def __init__(self) -> None:
        super().__init__()
        self.places: list[str] = []

    def __torch_dispatch__(
        self, call: Any, types: Any, given: Any = (), options: Any = None
    ) -> Any:
        options, name = options or {}, call.overloadpacket.__name__
        inputs = [x for x in tree_leaves((given, options)) if isinstance(x, torch.Tensor)]
        on_gpu = any(x.device == CUDA for x in inputs)
        if name == "_local_scalar_dense":
            self.note(on_gpu)
            return 1
        if name == "nonzero":
            self.note(on_gpu)
            return torch.zeros(4, given[0].ndim, dtype=torch.long, device=given[0].device)
        result = call(*given, **options)
        if name in ("_to_copy", "copy_"):
            devices = {x.device for x in [*inputs, result]}
            waits = not (options.get("non_blocking") or given[2:] == (True,))
            self.note(len(devices) > 1 and (waits or result.device != CUDA))
        return result

    def note(self, waits: bool) -> None:
        if waits:
            ours = [line for line in traceback.extract_stack() if "/src/losh/" in line.filename]
            self.places.append(f"{ours[-1].filename}:{ours[-1].lineno}")


def test_the_optimisers_step_never_waits(mode: FakeTensorMode, monkeypatch: pytest.MonkeyPatch):
    """tests/train/test_waits.py has the rest of a training step."""
    trained = on_cuda([*small_model().base.decoder.parameters()], mode)
    monkeypatch.setattr("torch.cuda.amp.common.amp_definitely_not_available", lambda: False)
    scaler, waits = torch.amp.GradScaler("cuda"), Waits()
    with mode, waits:
        scaler.scale(trained[0].sum())
        for parameter in trained:  # the backward pass itself asks for a real device
            parameter.grad = torch.zeros_like(parameter)
        norm = update_weights(AdamW(trained, fused=True), scaler, 0.1, scaled=True)
    assert norm.device == CUDA and waits.places == []


def test_one_frame_expanded_to_a_window_is_pinned(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pinning allocates with the same strides and then copies, as here."""
    pinned = []

    def pin(x: torch.Tensor) -> torch.Tensor:
        pinned.append(torch.empty_strided(x.shape, x.stride(), dtype=x.dtype).copy_(x))
        return pinned[-1]

    monkeypatch.setattr(torch.Tensor, "pin_memory", pin)
    monkeypatch.setattr(torch.Tensor, "to", lambda x, *_, **__: x)
    window = torch.arange(12).view(1, 2, 2, 3).expand(3, -1, -1, -1)
    assert copy_to(window, CUDA) is pinned[0] and torch.equal(pinned[0], window)
