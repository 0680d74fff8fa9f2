"""Estimate the GPU memory of a training step by a recipe, for one clip on a GPU, without a GPU.

    python scripts/memory.py losh_a2d_sentences

Prints a Markdown table, in GB. The step of scripts/benchmark.py runs on frames that have a size, a
type and no numbers, and the tensors that are alive are added up. Attention, dropout and autocast
keep what they keep on CUDA; 1 GB is added for CUDA itself and PyTorch's allocator.

With --cpu they keep what they keep on a CPU, in fp32. Check that estimate against the peak of
`python scripts/benchmark.py --recipes NAME`.
"""

import argparse
import gc
import sys
import weakref
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import torch
import torch.nn.functional as F
from benchmark import ROOT, Case, build
from torch._subclasses.fake_tensor import FakeTensorMode
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves

OVERHEAD = 1.0
"""GB of CUDA and the allocator, or of the libraries on a CPU."""
ON_GPU = {
    "fp32": [],
    "bf16": ["bf16"],
    "bf16 with activation checkpointing": ["bf16", "checkpointing"],
}
ON_CPU = {"CPU": [], "CPU with activation checkpointing": ["checkpointing"]}


class FusedAttention(torch.autograd.Function):
    """Keeps what flash and memory-efficient attention keep."""

    @staticmethod
    def forward(context: Any, query: Any, key: Any, value: Any, mask: Any) -> Any:
        result = query.new_empty(*query.shape[:-1], value.shape[-1])
        context.save_for_backward(query, key, value, mask, result)
        return result

    @staticmethod
    def backward(context: Any, gradient: Any) -> Any:
        query, key, value, mask, _ = context.saved_tensors
        of_mask = None
        if context.needs_input_grad[3]:  # a learned bias: the kernel writes one for each window
            of_mask = mask.new_empty(*query.shape[:-1], key.shape[-2]).sum(0, keepdim=True)
        return *map(torch.empty_like, (query, key, value)), of_mask


def imitate_cuda() -> None:
    """Replace the functions whose CUDA kernels keep other tensors than the CPU's."""
    from losh.networks.losh import layers

    def in_fp32(function: Callable[..., Any]) -> Callable[..., Any]:
        return lambda x, *more, **options: function(x.float(), *more, **options)

    F.scaled_dot_product_attention = lambda q, k, v, attn_mask=None, **_: FusedAttention.apply(
        q, k, v, attn_mask
    )
    F.dropout = lambda x, p=0.5, training=True, inplace=False: (
        torch.native_dropout(x, p, True)[0] if training and p else x
    )
    layers._MANY_SCORES = sys.maxsize
    F.layer_norm, torch.group_norm = in_fp32(F.layer_norm), in_fp32(torch.group_norm)


class Peak(TorchDispatchMode):
    """Adds up the storages that are alive, in bytes."""

    def __init__(self) -> None:
        super().__init__()
        self.sizes: dict[int, int] = {}
        self.alive = self.peak = 0

    def __torch_dispatch__(
        self, call: Any, types: Any, given: Any = (), options: Any = None
    ) -> Any:
        result = call(*given, **(options or {}))
        for tensor in tree_leaves(result):
            if isinstance(tensor, torch.Tensor):
                storage = tensor.untyped_storage()
                if storage._cdata not in self.sizes:
                    self.sizes[storage._cdata] = storage.nbytes()
                    self.alive += storage.nbytes()
                    weakref.finalize(storage, self.free, storage._cdata)
        self.peak = max(self.peak, self.alive)
        return result

    def free(self, storage: int) -> None:
        """Take a storage out of the sum."""
        self.alive -= self.sizes.pop(storage)


def estimate(recipe: str, forms: list[str]) -> tuple[float, float]:
    """Return the GB of weights, gradients and AdamW's state, and those of a clip."""
    from losh.train import criterion, optimizers

    trained: list[Any] = []

    def optimizer(groups: list[dict[str, Any]], **_: Any) -> Any:
        trained.extend(parameter for group in groups for parameter in group["params"])
        return SimpleNamespace(param_groups=groups, step=int, zero_grad=lambda **_: None)

    optimizers.AdamW = optimizer
    criterion.assign = lambda costs: [(torch.arange(cost.shape[1]),) * 2 for cost in costs]
    case, fake = (
        Case("", True, recipe, 1, forms, str(ROOT)),
        FakeTensorMode(allow_non_fake_inputs=True),
    )
    with Peak() as peak:
        train = build(case, torch.device("cpu"), fake.from_tensor)["train"]
        gc.collect()
        weights = peak.peak = peak.alive
        train()
    return (weights + 3 * sum(x.nbytes for x in trained)) / 1e9, (peak.peak - weights) / 1e9


def main() -> None:
    """Print a row for each recipe: one clip and, in brackets, each further one."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("recipes", nargs="+")
    parser.add_argument("--cpu", action="store_true", help="estimate for a CPU")
    options = parser.parse_args()
    sys.path += [str(ROOT / "src"), str(ROOT / "tests")]
    columns = ON_CPU if options.cpu else ON_GPU
    if not options.cpu:
        imitate_cuda()
    print(f"| recipe | {' | '.join(columns)} |\n{'|---' * (len(columns) + 1)}|")
    for name in options.recipes:
        sizes = [estimate(name, forms) for forms in columns.values()]
        cells = [f"{OVERHEAD + fixed + clip:.1f} ({clip:.1f})" for fixed, clip in sizes]
        print(f"| `{name}` | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
