"""Video-Swin's shifted windows as tables of indices, made once for each size of a map.

A `shape` is nine numbers: the map's (T, H, W), the window's and the shift's. The map has L tokens,
and number L stands for a padded one. There are M windows of N cells, and R displacements.
"""

import math
from itertools import batched

import numpy as np
import torch

from losh.networks.constants import kept_by_shape
from losh.networks.losh.structures import copy_to

Size3 = tuple[int, int, int]


def displacements(window: tuple[int, ...]) -> int:
    """Count the displacements of two tokens of a window: R."""
    return math.prod(2 * length - 1 for length in window)


def relative_positions(window: tuple[int, ...]) -> np.ndarray:
    """Return the row of the bias table for each pair of cells of a full window: int64 [N, N]."""
    places = np.ravel_multi_index(np.indices(window).reshape(3, -1), [2 * n - 1 for n in window])
    return places[:, None] - places + displacements(window) // 2


def _windows(shape: tuple[int, ...]) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Pad a map to whole windows, roll it by minus the shift, and cut it.

    An axis of one window is neither padded nor rolled.

    Returns:
        Each cell's token and region, [M, N] twice; only cells of one region see each other. And
        the bias table's rows, [N, N].
    """
    size, window, shift = batched(shape, 3, strict=True)
    tokens, regions, real = np.zeros((), int), np.zeros((), int), np.ones((), bool)
    for axis, (length, reach, step) in enumerate(zip(size, window, shift, strict=True)):
        reach, step = (reach, step) if length > reach else (length, 0)
        whole, view = length + -length % reach, [1] * 6
        view[axis], view[axis + 3] = -1, reach
        cells = ((np.arange(whole) + step) % whole).reshape(view)
        tokens, regions = tokens * length + cells, 2 * regions + (cells < step)
        real = real & (cells < length)
    count = math.prod(tokens.shape[3:])
    # The corner of the full window's index: where height or width is clamped, cells get the
    # coordinates of other cells. The published weights were trained so.
    index = relative_positions(window)[:count, :count]
    tokens = np.where(real, tokens, math.prod(size))
    return tokens.reshape(-1, count), regions.reshape(-1, count), index


@kept_by_shape(64)
@torch.compiler.assume_constant_result
def grouped_windows(device: torch.device, shape: tuple[int, ...]) -> tuple:
    """Group the windows by kind, and give each its real cells and at most one padded one.

    The padded key's bias stands for all of a window's, and so is one more column of the table for
    each query. Column R is for tokens of two regions.

    Returns:
        Long tensors: the tokens, window by window; the place of each of the L among them; the
        table's column for each pair of cells, kind by kind; and the column and the query of each
        padded key. Then the windows and the cells of each kind.
    """
    # In NumPy, so that an export gets constants, and no shapes that depend on a tensor's values.
    tokens, regions, index = _windows(shape)
    padded, apart = math.prod(shape[:3]), displacements(shape[3:6])
    windows: dict[bytes, list[int]] = {}
    for number, kind in enumerate(2 * regions + (tokens == padded)):
        windows.setdefault(kind.tobytes(), []).append(number)
    order, columns, padded_columns, padded_queries, kinds, queries = [], [], [], [], [], 0
    for numbers in windows.values():
        region, real = regions[numbers[0]], tokens[numbers[0]] < padded
        cells = np.flatnonzero(real)
        cells = cells if real.all() else np.append(cells, real.argmin())
        seen = np.where(region[cells, None] == region, index[cells], apart)
        query, key = np.nonzero((seen < apart) & ~real)
        own = np.where(real[cells], seen[:, cells], apart + 1 + queries + np.c_[: len(cells)])
        order.append(tokens[numbers][:, cells].flatten())
        columns.append(own.flatten())
        padded_columns.append(seen[query, key])
        padded_queries.append(queries + query)
        kinds.append((len(numbers), len(cells)))
        queries += len(cells)
    flat = [np.concatenate(x) for x in (order, columns, padded_columns, padded_queries)]
    flat.insert(1, flat[0].argsort()[:padded])
    return *(copy_to(torch.from_numpy(x), device) for x in flat), tuple(kinds)
