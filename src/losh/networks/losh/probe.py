"""A network's output for two small inputs, by which a model file notices code that differs (ours).

Any network takes the first. The second is a video that reaches shifted windows, padding and a
memory. Stored files hold the outputs for exactly these inputs: another one needs another key.
"""

import json
import math
import random
import sys
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor

from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.backbones.video_swin import VideoSwin
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.losh import LoSh, Text
from losh.networks.losh.structures import Clips, LoShOutput, Past, TextFeats, TextIds
from losh.networks.pretrained.frozen.recipe import ALIGNED_STRIDE, STRIDE

TOLERANCE = 1e-3
"""Of `deviation`. Other kernels and versions of torch stay a hundred times below it."""
_NOISE = 1e-6
"""A relative change of the input that stands for another machine's rounding."""
_FRAMES, _SIZE, _KEPT = 2, (48, 64), 32
"""The first input's frames and pixels, and the values that are kept of each output."""
_LEAST, _MOST, _KEPT_OF_VIDEO = (3, 64, 64), (66, 256, 256), 128
"""The same of the video."""
_REMEMBERED = 16
"""Frames that fill SAM 2's memory."""
EMBEDDED = Path(__file__).with_name("embedded_probes.json")
"""The records of the embedded starts, by their names. The starts' own bytes never change."""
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
    record: dict[str, Any] = {}
    # A user's network may raise anything, and its weights must be saved.
    with suppress(Exception), _isolated():
        network = build()
        record = {"outputs": _repeated(partial(_outputs, network)), "weights": _checksum(weights)}
        shape = _video_shape(network)
        outputs = _repeated(partial(_video_outputs, network, shape))
        record["video"] = {"shape": shape, "outputs": outputs}
    return record or None


def _repeated(run: Callable[[float], Outputs]) -> Outputs:
    """Return the outputs for a gain of 1; ValueError if another machine might not repeat them."""
    if deviation(outputs := run(1), run(1 + _NOISE)) > TOLERANCE / 10:
        raise ValueError("the output depends on rounding")
    return outputs


def embedded_record(weights: Mapping[str, Tensor]) -> dict[str, Any] | None:
    """Return the record of the embedded start that has these weights, under whatever name."""
    records, checksum = json.loads(EMBEDDED.read_bytes()).values(), _checksum(weights)
    return next((record for record in records if record["weights"] == checksum), None)


def computes_otherwise(
    record: dict[str, Any], build: Callable[[], LoSh], weights: Mapping[str, Tensor]
) -> bool:
    """Whether a network is known to give other outputs than `record_of` found for its weights."""
    differs = False
    # The code may now need a larger input; a fault shows on the real one.
    with suppress(Exception), _isolated():
        network = build()
        differs = deviation(record["outputs"], _outputs(network)) > TOLERANCE
        if not differs and (video := record.get("video")):
            found = _video_outputs(network, video["shape"])
            differs = deviation(video["outputs"], found) > TOLERANCE
    return differs and record["weights"] == _checksum(weights)  # else the weights were edited


def deviation(stored: Outputs, found: Outputs) -> float:
    """Return the largest difference, as a part of an output's largest value or of 1."""
    if [*map(len, stored)] != [*map(len, found)]:
        return math.inf
    pairs = zip(map(np.array, stored), found, strict=True)
    return max(float(abs(a - b).max() / max(1, abs(a).max())) for a, b in pairs)


def _outputs(network: LoSh, gain: float = 1) -> Outputs:
    """Return `_values` of two small frames."""
    output = network(_clips(network, gain), _text(network, 6), _text(network, 3), last_only=True)
    return _values(network, output)


def _video_outputs(network: LoSh, shape: Sequence[int], gain: float = 1) -> Outputs:
    """Return `_values` of a padded video [T, H, W] and padded texts; chunk by chunk, if any."""
    clips, chunk = _clips(network, gain, shape), network.base.chunk
    texts = _text(network, 6, padding=2), _text(network, 3, padding=1)
    if not chunk:
        ends = replace(clips, annotated=clips.annotated[:, [0, -1]])
        return _values(network, network(ends, *texts, joint=False, last_only=True), _KEPT_OF_VIDEO)
    past, found = Past({}, {}), []
    for frames, pad in zip(clips.frames.split(chunk, 1), clips.pad.split(chunk, 1), strict=True):
        part = Clips(frames, pad, torch.arange(pad.shape[1])[None])
        output = network(part, *texts, joint=False, last_only=True, past=past)
        found += _values(network, output)
    return found


def _video_shape(network: LoSh) -> list[int]:
    """Return frames, height and width that fill a memory, and shift a window along each axis."""
    backbone, chunk = network.base.backbone, network.base.chunk or 1
    if chunk > 1:
        return [max(_REMEMBERED, chunk) + 2, *_SIZE]
    least = backbone.least_shifted if isinstance(backbone, VideoSwin) else _LEAST
    return [*map(max, least, _LEAST, strict=True)]


def _values(network: LoSh, output: LoShOutput, count: int = _KEPT) -> Outputs:
    """Return some scores and final mask logits of each stream; ValueError if one is NaN."""
    found = []
    for layers in filter(None, (output.long, output.short)):
        queries = torch.arange(layers[-1].scores.shape[2])
        masks = network.base.refine(layers[-1], torch.zeros_like(queries), queries, output.selected)
        for x in (layers[-1].scores.flatten(), masks.flatten()):
            if x.isnan().any():
                raise ValueError("the output is not a number")
            # A prime step does not stay in one column. A query that is ruled out may have -inf.
            kept = x[torch.arange(min(count, len(x))) * 7919 % len(x)].nan_to_num(0, 0, 0)
            found.append([round(value, 6) for value in kept.tolist()])
    return found


def _clips(network: LoSh, gain: float, shape: Sequence[int] | None = None) -> Clips:
    """Make one clip. Made-up features spare the loading of a frozen encoder.

    Args:
        shape: [T, H, W] of a video, in which a bright square moves and the last rows are padding.
    """
    form, backbone = network.base.padded(network.base.input_format(False)), network.base.backbone
    count, *size = map(min, shape or (_FRAMES, *_SIZE), _MOST, strict=True)
    height, width = (
        -(-max(x, network.base.min_side) // form.multiple) * form.multiple for x in size
    )
    mean, std = torch.tensor([form.mean, form.std]).view(2, 3, 1, 1)
    pixels = (1 + _pattern(1, count, 3, height, width)) / 2
    pad = torch.zeros(1, count, height, width, dtype=torch.bool)
    if shape:
        pixels /= 4
        pad[:, :, -height // 4 :] = True
        for t in range(count):
            pixels[0, t, 0, 8:32, 8 + t : 32 + t] = 1
    frames = ((pixels - mean) / std).masked_fill(pad[:, :, None], 0)
    widths = backbone.recipe.widths if isinstance(backbone, FrozenBackbone) else []
    rows, columns = (math.ceil(side / ALIGNED_STRIDE) for side in (height, width))
    features = tuple(
        gain * _pattern(1, count, rows * cells, columns * cells, channels)
        for cells, channels in zip((ALIGNED_STRIDE // STRIDE, 1), widths, strict=False)
    )
    return Clips(gain * frames, pad, torch.arange(count)[None], features=features)


def _text(network: LoSh, length: int, padding: int = 0) -> Text:
    """Make one sentence without a tokenizer, which an own base has only for its own words."""
    places, encoder = torch.arange(length)[None], network.text_encoder
    mask = (places < length - padding).long()
    if isinstance(encoder, FrozenText):
        words = _pattern(1, 1 + length, encoder.width)
        return TextFeats(words[:, :-1], mask == 0, words[:, -1])
    return TextIds(3 + places, mask)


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
