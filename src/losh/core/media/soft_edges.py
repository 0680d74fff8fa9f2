"""Tell black and white masks with grey edges from label maps."""

import numpy as np

from losh.core.media.images import VOID

SOFT = 64
"""Values above which 255 is one of many objects, or the white of a mask with soft edges (ours)."""
NOISE = 32
"""Grey levels by which JPEG moves black and white (ours)."""


def has_soft_edges(labels: np.ndarray) -> bool:
    """Say whether one label image is a black and white mask with greys; see `has_greys`."""
    values, solid = ({*np.unique(some).tolist()} for some in (labels, labels[is_inner(labels)]))
    return labels.itemsize == 1 and has_greys(values, solid)


def has_greys(values: set[int], solid: set[int]) -> bool:
    """Say whether masks were black and white before they were compressed, scaled or blurred.

    Most of their other values are then specks and lines; those of objects are `solid` somewhere.
    """
    others = values - {0, VOID}
    thin = others - solid
    has_white = any(VOID - NOISE < value <= VOID for value in values)
    if not (thin and has_white) or 2 * len(thin) < len(others):
        return False
    return len(thin) > 2 or max(thin) > NOISE  # else tiny objects beside unscored pixels


def is_inner(labels: np.ndarray) -> np.ndarray:
    """Return where a pixel's eight neighbours have its value."""
    wide = np.pad(labels, 1, "edge")
    row = (wide[:, :-2] == wide[:, 1:-1]) & (wide[:, 2:] == wide[:, 1:-1])
    column = (wide[:-2, 1:-1] == labels) & (wide[2:, 1:-1] == labels)
    return row[:-2] & row[1:-1] & row[2:] & column
