"""Token pruning for SAM 2's memory attention: all cells near an object, and few elsewhere (ours).

Memory attention runs once per object, and its cost grows with the square of its tokens. Most of
them show background.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import normalize

STRIDE = 2
"""Of the cells that stand for the background."""


@contextmanager
def pruned_attention(attention: Any, features: Tensor, near: np.ndarray) -> Iterator[None]:
    """Give memory attention the same few cells of the frame and of each memory.

    A cell that is left out gets the output of a kept one; see `representatives`.

    Args:
        attention: transformers' `Sam2VideoMemoryAttention`, on the CPU.
        features: [h * w, C], of the frame.
        near: bool [h, w], the cells that must be kept.
    """
    is_kept = near.copy()
    is_kept[STRIDE // 2 :: STRIDE, STRIDE // 2 :: STRIDE] = True
    kept = torch.from_numpy(np.flatnonzero(is_kept))
    sources = representatives(features, kept, torch.from_numpy(near[is_kept]))

    def pruned(tokens: Tensor, pointers: int = 0) -> Tensor:
        cells, rest = tokens.tensor_split([len(tokens) - pointers])
        return torch.cat([cells.unflatten(0, (-1, near.size))[:, kept].flatten(0, 1), rest])

    def before(_: Any, given: Any, named: dict[str, Any]) -> tuple[Any, dict[str, Any]]:
        pointers = named["num_object_pointer_tokens"]
        return given, named | {
            name: pruned(x, pointers if name.startswith("memory") else 0)
            for name, x in named.items()
            if isinstance(x, Tensor)
        }

    with (
        attention.register_forward_pre_hook(before, with_kwargs=True),
        attention.rotary_emb.register_forward_pre_hook(lambda _, x: (x[0], x[1][kept])),
        attention.register_forward_hook(lambda *call: call[2][..., sources, :]),
    ):
        yield


def representatives(features: Tensor, kept: Tensor, is_near: Tensor) -> Tensor:
    """Return for each cell a position in `kept`: its own, or that of the most similar background.

    A cell near the object stands for others only if no background is kept: the mask would spread.

    Args:
        features: [N, C].
        kept, is_near: [K] each; the indices of the kept cells, and which are near the object.
    """
    unit = normalize(features.float() - features.float().mean(0))
    sources = (unit @ unit[kept].T - 2 * is_near).argmax(1)
    sources[kept] = torch.arange(len(kept))
    return sources
