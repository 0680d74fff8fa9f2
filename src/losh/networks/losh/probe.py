"""A network's output for one small input, by which a model file notices code that differs (ours).

Stored files hold the outputs for exactly this input: another one needs another key than `PROBE`.
"""

import math
import random
import sys
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any

import numpy as np
import torch
from torch import Tensor

from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.losh import LoSh, Text
from losh.networks.losh.structures import Clips, TextFeats, TextIds
from losh.networks.pretrained.frozen.recipe import ALIGNED_STRIDE, STRIDE

TOLERANCE = 1e-3
"""Of `deviation`. Other kernels and versions of torch stay a hundred times below it."""
_NOISE = 1e-6
"""A relative change of the input that stands for another machine's rounding."""
_FRAMES, _SIZE, _KEPT = 2, (48, 64), 32
"""The input's frames and pixels, and the values that are kept of each output."""
_MOST_WEIGHTS = 1_000_000_000
"""A second copy of a larger network could use up the memory."""
Outputs = list[list[float]]


def record_of(build: Callable[[], LoSh], weights: Mapping[str, Tensor]) -> dict[str, Any] | None:
    """Return a model file's `PROBE`. No random generator or setting of torch is left changed.

    Args:
        build: makes a new network in eval mode with the `weights`, as loading would.

    Returns:
        None if the network is too large, cannot take the input, or does not repeat its output.
    """
    if sum(x.numel() for x in weights.values()) > _MOST_WEIGHTS:
        return None
    try:
        with _isolated():
            network = build()
            outputs, again = _outputs(network), _outputs(network, 1 + _NOISE)
    except Exception:  # a user's network may raise anything, and its weights must be saved
        return None
    if deviation(outputs, again) > TOLERANCE / 10:
        return None
    return {"outputs": outputs, "weights": _checksum(weights)}


def computes_otherwise(
    record: dict[str, Any], build: Callable[[], LoSh], weights: Mapping[str, Tensor]
) -> bool:
    """Whether a network is known to give other outputs than `record_of` found for its weights."""
    try:
        with _isolated():
            outputs = _outputs(build())
    except Exception:  # the code may now need a larger input; a fault shows on the real one
        return False
    differs = deviation(record["outputs"], outputs) > TOLERANCE
    return differs and record["weights"] == _checksum(weights)  # else the weights were edited


def deviation(stored: Outputs, found: Outputs) -> float:
    """Return the largest difference, as a part of an output's largest value or of 1."""
    if [*map(len, stored)] != [*map(len, found)]:
        return math.inf
    pairs = zip(map(np.array, stored), found, strict=True)
    return max(float(abs(a - b).max() / max(1, abs(a).max())) for a, b in pairs)


def _outputs(network: LoSh, gain: float = 1) -> Outputs:
    """Return some scores and final mask logits of each stream; ValueError if one is NaN."""
    base = network.base
    output = network(_clips(network, gain), _text(network, 6), _text(network, 3), last_only=True)
    found = []
    for layers in filter(None, (output.long, output.short)):
        queries = torch.arange(layers[-1].scores.shape[2])
        masks = base.refine(layers[-1], torch.zeros_like(queries), queries, output.selected)
        for x in (layers[-1].scores.flatten(), masks.flatten()):
            if x.isnan().any():
                raise ValueError("the output is not a number")
            # A prime step does not stay in one column. A query that is ruled out may have -inf.
            kept = x[torch.arange(min(_KEPT, len(x))) * 7919 % len(x)].nan_to_num(0, 0, 0)
            found.append([round(value, 6) for value in kept.tolist()])
    return found


def _clips(network: LoSh, gain: float) -> Clips:
    """Make one clip. Made-up features spare the loading of a frozen encoder."""
    form, backbone = network.base.padded(network.base.input_format(False)), network.base.backbone
    height, width = (
        -(-max(x, network.base.min_side) // form.multiple) * form.multiple for x in _SIZE
    )
    mean, std = torch.tensor([form.mean, form.std]).view(2, 3, 1, 1)
    frames = ((1 + _pattern(1, _FRAMES, 3, height, width)) / 2 - mean) / std
    widths = backbone.recipe.widths if isinstance(backbone, FrozenBackbone) else []
    rows, columns = (math.ceil(side / ALIGNED_STRIDE) for side in (height, width))
    features = tuple(
        gain * _pattern(1, _FRAMES, rows * cells, columns * cells, channels)
        for cells, channels in zip((ALIGNED_STRIDE // STRIDE, 1), widths, strict=False)
    )
    pad = torch.zeros(1, _FRAMES, height, width, dtype=torch.bool)
    return Clips(gain * frames, pad, torch.arange(_FRAMES)[None], features=features)


def _text(network: LoSh, length: int) -> Text:
    """Make one sentence without a tokenizer, which an own base has only for its own words."""
    mask, encoder = torch.ones(1, length, dtype=torch.long), network.text_encoder
    if isinstance(encoder, FrozenText):
        words = _pattern(1, 1 + length, encoder.width)
        return TextFeats(words[:, :-1], mask == 0, words[:, -1])
    return TextIds(3 + torch.arange(length)[None], mask)


def _pattern(*shape: int) -> Tensor:
    """Return values from -1 to 1 that look random, and are the same in every version of torch."""
    return (torch.arange(math.prod(shape)).square() % 10007 / 5003 - 1).view(shape)


def _checksum(weights: Mapping[str, Tensor]) -> int:
    total = 0
    for name in sorted(weights):
        values = weights[name].detach().to("cpu", copy=True, memory_format=torch.contiguous_format)
        total = zlib.crc32(values.flatten().view(torch.uint8).numpy().data, total)
    return total


@contextmanager
def _isolated() -> Iterator[None]:
    """Compute eagerly in float32 on one thread of the CPU, with fixed seeds; then restore all."""
    gpus = [torch.cuda.current_device()] if torch.cuda.is_initialized() else []
    with ExitStack() as stack, torch.no_grad(), torch.autocast("cpu", enabled=False):
        stack.enter_context(torch.random.fork_rng(gpus, device_type="cuda"))
        stack.callback(random.setstate, random.getstate())
        stack.callback(np.random.set_state, np.random.get_state())
        for seed in (torch.default_generator.manual_seed, random.seed, np.random.seed):
            seed(0)
        if torch.get_default_device().type != "cpu":
            stack.enter_context(torch.device("cpu"))
        if "torch._dynamo" in sys.modules:  # else nothing is compiled, and its import takes seconds
            stack.enter_context(torch.compiler.set_stance("force_eager"))
        if (threads := torch.get_num_threads()) > 1:  # their number decides the last bits
            stack.callback(torch.set_num_threads, threads)
            torch.set_num_threads(1)
        # After set_float32_matmul_precision("medium"), oneDNN would multiply in bfloat16.
        onednn: Any = torch.backends.mkldnn
        stack.callback(setattr, onednn, "enabled", onednn.enabled)
        onednn.enabled = False
        yield
