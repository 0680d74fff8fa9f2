"""Your own metrics of a mask; docs/research.md adds one."""

from collections.abc import Callable, Mapping, Sequence
from math import isfinite
from statistics import fmean

import numpy as np

from losh.errors import NotFinite

MASK_METRICS: dict[str, Callable[[np.ndarray, np.ndarray], float]] = {}
"""A new name -> its function of a predicted and a true mask, bool [H, W]. Either may be empty.

Every protocol reports the mean over its samples; a whole video first takes that over its frames.
"""


def measure_mask(
    mask: np.ndarray, truth: np.ndarray, void: np.ndarray | None = None, sample: str = "a sample"
) -> dict[str, float]:
    """Compute each of `MASK_METRICS`, without the `void` pixels.

    Raises:
        NotFinite: names the metric and `sample`. One such value would spoil the mean.
    """
    if MASK_METRICS and void is not None:
        mask, truth = mask & ~void, truth & ~void
    values = {name: metric(mask, truth) for name, metric in MASK_METRICS.items()}
    for name, value in values.items():
        if value is None or not isfinite(value):
            raise NotFinite(
                f"the metric {name!r} of MASK_METRICS is {value} for {sample}, whose predicted "
                f"mask has {mask.sum()} pixels and whose true mask has {truth.sum()}",
                "Return a finite number for empty masks too. IoU gives 1.0 if both are empty, "
                "and 0.0 if one is",
            )
    return {name: float(value) for name, value in values.items()}


def mean_metrics(measured: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """Average results of `measure_mask`; empty ones, of samples without a truth, do not count."""
    known = [one for one in measured if one]
    return {name: fmean(one[name] for one in known) for name in MASK_METRICS if known}
