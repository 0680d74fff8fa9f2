"""What `benchmark.py --model` prints: a model file's parameters, FLOPs and frames per second.

Measured is one pass from a clip and a sentence to the best query's mask logits in every frame,
with the text encoder and any frozen encoders, as under `evaluate.rule: long`. The clip is padded as
in inference. Reading and resizing frames are left out.

FLOPs are those of PyTorch's FlopCounterMode: matrix products, convolutions and attention, with two
for a multiply-add. Papers that count by fvcore or thop give multiply-adds, so half of this. Norms,
activations, Fourier transforms and the sampling of deformable attention are not counted.
"""

import time
from argparse import Namespace
from collections.abc import Callable
from statistics import median

import torch
from torch import nn
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.utils.flop_counter import FlopCounterMode

from losh.commands.gpu_check import variables
from losh.core.media.resizing import InputSize
from losh.core.runtime.compute import Compute
from losh.core.runtime.machine import pick_device
from losh.errors import UserError, friendly
from losh.inference.predictor import Predictor
from losh.inference.text_cache import TextCache
from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.losh.checkpoint import load_model, read_model_file
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.header import zero_shot_name
from losh.networks.losh.losh import LoSh
from losh.networks.losh.structures import Clips

LONG, SHORT = "a man in a white shirt is walking to the left", "a man in a white shirt"


def count_flops(run: Callable[[], object]) -> int:
    """Count the FLOPs of a call, with attention unfused: the counter skips some fused kernels."""
    was_fused = torch.backends.mha.get_fastpath_enabled()
    torch.backends.mha.set_fastpath_enabled(False)
    try:
        with (
            variables(LOSH_KERNELS="0"),
            sdpa_kernel(SDPBackend.MATH),
            FlopCounterMode(display=False) as counter,
        ):
            run()
    finally:
        torch.backends.mha.set_fastpath_enabled(was_fused)
    return counter.get_total_flops()


def count_parameters(model: LoSh) -> tuple[int, int]:
    """Count all parameters, with the frozen encoders that no file holds, and the text encoder's."""
    backbone, encoder = model.base.backbone, model.text_encoder
    text = encoder.tower.model if isinstance(encoder, FrozenText) else encoder
    towers = backbone.encoders.towers if isinstance(backbone, FrozenBackbone) else []
    whole = nn.ModuleList([model, text, *towers])
    return sum(p.numel() for p in whole.parameters()), sum(p.numel() for p in text.parameters())


@friendly
def print_cost(options: Namespace) -> None:
    """Print a Markdown row for each number of threads; `options` are those of benchmark.py."""
    stored = read_model_file(options.model, weights=False)[0]
    if "model" not in stored or zero_shot_name(stored):
        raise UserError(f"{options.model} holds no network that reads frames", "Name a trained one")
    model, config = load_model(options.model)
    device, size = pick_device(), InputSize.from_config(config)
    model.requires_grad_(False).to(device)
    short = min(size.short_side, size.long_side * 9 // 16)
    frames, height, width = options.input or (config["window"], short, short * 16 // 9)
    multiple = model.base.input_format(training=False).multiple
    padded = [-(-side // multiple) * multiple for side in (height, width)]
    pad = torch.ones(1, frames, *padded, dtype=torch.bool)
    pad[..., :height, :width] = False
    clips = Clips(torch.randn(1, frames, 3, *padded), pad, torch.arange(frames)[None]).to(device)
    dtype = torch.bfloat16 if options.bf16 else torch.float32

    def predict() -> float:
        began = time.perf_counter()
        texts = TextCache(model.text_encoder, device)  # new, so that the sentences are encoded
        predictor = Predictor(model, texts, size, Compute(device, dtype))
        output = predictor.run(clips, [LONG], [SHORT if model.short_stream else LONG])
        predictor.predictions(output, best_only=True, mixed=True)[0].logits[-1].cpu()  # waits
        return time.perf_counter() - began

    predict()  # warms up, and loads frozen encoders
    flops, (parameters, of_text) = count_flops(predict), count_parameters(model)
    print(
        "| model | frames x height x width | parameters, M | of the text encoder, M "
        "| GFLOPs per frame | threads | frames per second |\n|---|---|---|---|---|---|---|"
    )
    for threads in options.threads:
        torch.set_num_threads(threads)
        seconds = median(predict() for _ in range(options.repeats))
        print(
            f"| {options.model} | {frames} x {height} x {width} | {parameters / 1e6:.3f} "
            f"| {of_text / 1e6:.3f} | {flops / frames / 1e9:.4g} | {threads} "
            f"| {frames / seconds:.3g} |"
        )
    print(f"\nOne sentence, {dtype} on {device.type}. A multiply-add counts as two FLOPs.")
