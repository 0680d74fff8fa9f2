"""Token pruning for SAM 2's memory attention: all cells near an object, and few elsewhere (ours).

Memory attention runs once per object, and its cost grows with the square of its tokens. Most of
them show background.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
import torch
from scipy.ndimage import distance_transform_edt
from torch import Tensor

STRIDE = 2
"""Of the cells that stand for the background."""


@contextmanager
def focused(attention: Any, near: np.ndarray) -> Iterator[None]:
    """Give memory attention the same few cells of the frame and of each memory.

    A cell that is left out gets the output of the nearest one that is kept.

    Args:
        attention: transformers' `Sam2VideoMemoryAttention`, on the CPU.
        near: bool [h, w], the cells that must be kept.
    """
    is_kept = near.copy()
    is_kept[STRIDE // 2 :: STRIDE, STRIDE // 2 :: STRIDE] = True
    nearest = distance_transform_edt(~is_kept, return_distances=False, return_indices=True)
    kept = torch.from_numpy(np.flatnonzero(is_kept))
    sources = torch.from_numpy((is_kept.cumsum() - 1).reshape(near.shape)[*nearest].ravel())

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
