"""Video-Swin's shifted windows as tables of indices, made once for each size of a map.

A `shape` is nine numbers: the map's (T, H, W), the window's and the shift's. The map has L tokens,
and number L stands for a padded one. There are M windows of N cells, and R displacements.
"""

import math
from collections.abc import Iterator
from itertools import batched

import numpy as np
import torch
from torch import Tensor

from losh.networks.constants import kept_by_shape
from losh.networks.losh.structures import copy_to

Size3 = tuple[int, int, int]
BLOCK = 64
"""Cells that the fused kernel takes at once."""


def displacements(window: tuple[int, ...]) -> int:
    """Count the displacements of two tokens of a window: R."""
    return math.prod(2 * length - 1 for length in window)


def relative_positions(window: tuple[int, ...]) -> np.ndarray:
    """Return the row of the bias table for each pair of cells of a full window: int64 [N, N]."""
    places = np.ravel_multi_index(np.indices(window).reshape(3, -1), [2 * n - 1 for n in window])
    return places[:, None] - places + displacements(window) // 2


def _kinds(shape: tuple[int, ...]) -> Iterator[tuple[np.ndarray, np.ndarray, np.ndarray]]:
    """Pad a map to whole windows, roll it by minus the shift, cut it, and group equal windows.

    An axis of one window is neither padded nor rolled.

    Yields:
        A kind's tokens [M, N]; the regions of its cells [N], of which only equal ones see each
        other; and the cells that are computed: the real ones, and the first padded one.
    """
    size, window, shift = batched(shape, 3, strict=True)
    tokens, regions, real = np.zeros((), np.int32), np.zeros((), np.int8), np.ones((), bool)
    for axis, (length, reach, step) in enumerate(zip(size, window, shift, strict=True)):
        reach, step = (reach, step) if length > reach else (length, 0)
        whole, view = length + -length % reach, [1] * 6
        view[axis], view[axis + 3] = -1, reach
        cells = ((np.arange(whole, dtype=np.int32) + step) % whole).reshape(view)
        tokens, regions = tokens * length + cells, 2 * regions + (cells < step)
        real = real & (cells < length)
    flat = -1, math.prod(tokens.shape[3:])
    tokens = np.where(real, tokens, math.prod(size)).reshape(flat)
    regions, real = regions.reshape(flat), real.reshape(flat)
    windows: dict[bytes, list[int]] = {}
    for number, kind in enumerate(2 * regions + real):
        windows.setdefault(kind.tobytes(), []).append(number)
    for numbers in windows.values():
        is_real = real[numbers[0]]
        computed = np.append(np.flatnonzero(is_real), np.flatnonzero(~is_real)[:1])
        yield tokens[numbers], regions[numbers[0]], computed


# Both are made in NumPy, so that an export gets constants, and no shapes that depend on values.
@kept_by_shape
@torch.compiler.assume_constant_result
def window_tokens(device: torch.device, shape: tuple[int, ...]) -> tuple:
    """Return the computed cells' tokens, window by window, and the place of each of the L there.

    Then, for each kind, the number of its windows and of their computed cells.
    """
    parts = [tokens[:, computed] for tokens, _, computed in _kinds(shape)]
    order = np.concatenate([part.flatten() for part in parts])
    places = np.empty(math.prod(shape[:3]) + 1, np.int32)
    places[order] = np.arange(len(order))
    tables = (copy_to(torch.from_numpy(x), device) for x in (order, places[:-1]))
    return *tables, tuple(part.shape for part in parts)


@kept_by_shape
def padded_windows(device: torch.device, shape: tuple[int, ...]) -> tuple:
    """Return all cells' tokens and regions for the fused kernel, in whole `BLOCK`s; and N."""
    kinds = [(x, np.broadcast_to(regions, x.shape)) for x, regions, _ in _kinds(shape)]
    tokens, regions = (np.concatenate(x) for x in zip(*kinds, strict=True))
    more = (0, 0), (0, -(cells := tokens.shape[1]) % BLOCK)
    tokens = np.pad(tokens, more, constant_values=math.prod(shape[:3])).astype(np.int32)
    regions = np.pad(regions, more, constant_values=-1).astype(np.int8)
    return *(copy_to(torch.from_numpy(x), device) for x in (tokens, regions)), cells


@kept_by_shape
def padded_index(device: torch.device, window: tuple[int, ...], cells: int) -> Tensor:
    """Return the bias table's row for each pair of the cells of `padded_windows`, flat."""
    # Wrapped, so that the surplus cells' zero gradients are not all added to one row.
    index = np.pad(relative_positions(window)[:cells, :cells], (0, -cells % BLOCK), "wrap")
    return copy_to(torch.from_numpy(index.flatten()), device)


def bias_columns(like: Tensor, shape: tuple[int, ...]) -> list[Tensor]:
    """Return the bias table's column for each pair of computed cells, kind by kind.

    Column R is for two regions. The padded key's bias stands for all of a window's, and so is one
    more column for each query. The column and the query of each padded key come second and third.
    """
    # More than three windows along an axis bring no new kind.
    sides = zip(shape[:3], shape[3:6], strict=True)
    size = [min(length, 2 * reach + 1 + (length - 1) % reach) for length, reach in sides]
    return [x.long() for x in _bias_columns(like, (*size, *shape[3:]))]


@kept_by_shape
@torch.compiler.assume_constant_result
def _bias_columns(device: torch.device, shape: tuple[int, ...]) -> tuple[Tensor, ...]:
    index, apart = relative_positions(shape[3:6]), displacements(shape[3:6])
    parts, first = [], 0
    for tokens, region, cells in _kinds(shape):
        real = tokens[0] < math.prod(shape[:3])
        # The corner of the full window's index: where height or width is clamped, cells get the
        # coordinates of other cells. The published weights were trained so.
        seen = np.where(region[cells, None] == region, index[cells, : len(region)], apart)
        query, key = np.nonzero((seen < apart) & ~real)
        own = np.where(real[cells], seen[:, cells], apart + 1 + first + np.c_[: len(cells)])
        parts.append((own.flatten(), seen[query, key], first + query))
        first += len(cells)
    dtype = np.int16 if apart + first < 2**15 else np.int32  # hundreds of these may be kept
    tables = (np.concatenate(x).astype(dtype) for x in zip(*parts, strict=True))
    return tuple(copy_to(torch.from_numpy(x), device) for x in tables)
