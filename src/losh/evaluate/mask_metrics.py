"""Your own metrics of a mask; docs/research.md adds one."""

from collections.abc import Callable, Mapping, Sequence
from statistics import fmean

import numpy as np

MASK_METRICS: dict[str, Callable[[np.ndarray, np.ndarray], float]] = {}
"""A new name -> its function of a predicted and a true mask, bool [H, W]. Either may be empty.

Every protocol reports the mean over its samples; a whole video first takes that over its frames.
"""


def measure_mask(
    mask: np.ndarray, truth: np.ndarray, void: np.ndarray | None = None
) -> dict[str, float]:
    """Compute each of `MASK_METRICS`, without the `void` pixels."""
    if MASK_METRICS and void is not None:
        mask, truth = mask & ~void, truth & ~void
    return {name: float(metric(mask, truth)) for name, metric in MASK_METRICS.items()}


def mean_metrics(measured: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """Average results of `measure_mask`; empty ones, of samples without a truth, do not count."""
    known = [one for one in measured if one]
    return {name: fmean(one[name] for one in known) for name in MASK_METRICS if known}
