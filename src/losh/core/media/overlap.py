"""The A2D-Sentences scores of predicted and true masks, over samples."""

from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np

from losh.core.media.masks import Areas, areas_of, iou

THRESHOLDS = (0.5, 0.6, 0.7, 0.8, 0.9)  # of precision at K, as published


def a2d_scores(areas: Sequence[Areas], weights: Sequence[float] | None = None) -> dict[str, float]:
    """Compute the A2D-Sentences and JHMDB-Sentences scores (Gavrilyuk et al., CVPR 2018).

    Args:
        areas: of each sample's predicted and true mask.
        weights: of the samples; None: all count once.

    Returns:
        `overall_iou` (sum of intersections / sum of unions: large objects weigh more), `mean_iou`,
        and `precision_at_50` to `precision_at_90`: the part of the samples whose IoU is strictly
        greater than 0.5 ... 0.9.

    Raises:
        ValueError: there are no samples.
    """
    if not areas:
        raise ValueError("no samples were scored")
    intersections, unions = np.array(areas, np.int64).T
    ious = iou(intersections, unions)
    counts = np.ones(len(areas)) if weights is None else np.array(weights)
    means = {"mean_iou": ious} | {f"precision_at_{round(100 * k)}": ious > k for k in THRESHOLDS}
    return {"overall_iou": float(iou(counts @ intersections, counts @ unions))} | {
        name: float(np.average(values, weights=counts)) for name, values in means.items()
    }


@dataclass
class Overlap:
    """Areas by sample, gathered by one process or several.

    The scores depend neither on the order of samples nor on which process scored them.
    """

    areas: dict[str, Areas] = field(default_factory=dict)

    def add(self, sample: str, prediction: np.ndarray, truth: np.ndarray) -> None:
        """Add one sample's masks, bool `[H, W]`."""
        self.areas[sample] = areas_of(prediction, truth)

    def merge(self, other: Overlap) -> None:
        """Add another process's samples; one that both have counts once."""
        self.areas |= other.areas

    def scores(self) -> dict[str, float]:
        """Return `a2d_scores` of all samples."""
        # Sorted: a mean of floats depends on the order in its last bits.
        return a2d_scores([self.areas[sample] for sample in sorted(self.areas)])
