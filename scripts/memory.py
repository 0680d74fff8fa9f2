"""Estimate the GPU memory of a training step by a recipe, for one clip on a GPU, without a GPU.

    python scripts/memory.py losh_a2d_sentences

Prints a Markdown table, in GB. A step runs on tensors that have a size and no numbers. bf16 is
taken to halve what a clip needs; 1 GB is added for CUDA and PyTorch's allocator.
"""

import contextlib
import sys
import weakref
from types import SimpleNamespace
from typing import Any

import benchmark
import torch
import yaml
from benchmark import ROOT, SHAPES, Case, build
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves

META = torch.device("meta")
OVERHEAD = 1.0


class FusedAttention(torch.autograd.Function):
    """Keeps what flash and memory-efficient attention keep."""

    @staticmethod
    def forward(context: Any, query: Any, key: Any, value: Any, mask: Any) -> Any:
        result = query.new_empty(*query.shape[:-1], value.shape[-1])
        context.save_for_backward(query, key, value, mask, result)
        return result

    @staticmethod
    def backward(context: Any, gradient: Any) -> Any:
        given = zip(context.saved_tensors, context.needs_input_grad, strict=False)
        return tuple(torch.empty_like(x) if wanted else None for x, wanted in given)


class Peak(TorchDispatchMode):
    """Adds up the storages that are alive, in GB."""

    def __init__(self) -> None:
        super().__init__()
        self.sizes: dict[int, int] = {}
        self.peak = 0.0

    def __torch_dispatch__(
        self, call: Any, types: Any, given: Any = (), options: Any = None
    ) -> Any:
        if call is torch.ops.aten._local_scalar_dense.default and given[0].device == META:
            return 1  # RoBERTa asks whether a mask hides nothing
        result = call(*given, **(options or {}))
        for tensor in tree_leaves(result):
            if isinstance(tensor, torch.Tensor) and tensor.device == META:
                storage = tensor.untyped_storage()
                if storage._cdata not in self.sizes:
                    self.sizes[storage._cdata] = storage.nbytes()
                    weakref.finalize(storage, self.sizes.pop, storage._cdata, None)
        self.peak = max(self.peak, sum(self.sizes.values()) / 1e9)
        return result


def estimate(recipe: str, forms: list[str]) -> tuple[float, float]:
    """Return the GB of weights, gradients and AdamW's state, and those of a clip of 16:9."""
    raw = yaml.safe_load((ROOT / "recipes/moving_shapes.yaml").read_text())
    merge(raw, read_recipe(recipe, ROOT / "recipes", yaml.safe_load))
    raw["model"]["backbone"]["checkpoint"] = None
    params = check_params(raw)
    benchmark.read_params = lambda _: params
    side = min(params.train.short_side, params.train.long_side * 9 // 16)
    SHAPES["published"] = (1, params.frames.window, side, side * 16 // 9, 1)
    trained: list[Any] = []

    def optimizer(groups: list[dict[str, Any]], **_: Any) -> Any:
        trained.extend(parameter for group in groups for parameter in group["params"])
        return SimpleNamespace(param_groups=groups, step=int, zero_grad=lambda **_: None)

    trainer.AdamW = optimizer
    case = Case(params.model.base, bool(params.flow_datasets), "published", 1, forms, str(ROOT))
    with Peak() as peak:
        train = build(case, META)["train"]
        weights = sum(peak.sizes.values()) / 1e9
        train()
    return weights + 3 * sum(x.nbytes for x in trained) / 1e9, peak.peak - weights


if __name__ == "__main__":
    sys.path += [str(ROOT / "src"), str(ROOT / "tests")]
    from losh.commands.recipe import merge, read_recipe
    from losh.core.params import check_params
    from losh.train import criterion, trainer

    torch.nn.functional.scaled_dot_product_attention = lambda q, k, v, attn_mask=None, **_: (
        FusedAttention.apply(q, k, v, attn_mask)
    )
    torch.autocast = lambda *_, **__: contextlib.nullcontext()
    criterion.assign = lambda costs: [(torch.arange(cost.shape[1]),) * 2 for cost in costs]
    print("| recipe | one clip, fp32 | each more | bf16 | | bf16, checkpoint_blocks | |")
    print("|---|---|---|---|---|---|---|")
    for name in sys.argv[1:]:
        fixed, whole = estimate(name, [])
        clips = whole, whole / 2, estimate(name, ["checkpointing"])[1] / 2
        cells = [f"{OVERHEAD + fixed + clip:.1f} | {clip:.1f}" for clip in clips]
        print(f"| {name} | {' | '.join(cells)} |", flush=True)
