"""Five kinds of outcome: whether proposing, choosing or following failed for a sentence (ours).

A candidate's first outline is its mask in the frame in which its track starts.
"""

import numpy as np

from losh.core.media.masks import Rle, areas_of, decode, iou
from losh.inference.masks import FrameMask

GOOD, FOUND, SAME_OBJECT = 0.75, 0.5, 0.25
"""J&F or IoU from which masks are good, an object is proposed, and it is the one that is meant."""


def outline_ious(
    found: FrameMask, truth: np.ndarray, void: np.ndarray
) -> tuple[float | None, float]:
    """Measure the first outlines that lie in a frame; `truth` and `void` are bool [H, W].

    Returns:
        The IoU of the chosen ones together, None unless they start here; and the best IoU of
        these and of any candidate.
    """

    def fit(mask: Rle) -> float:
        return float(iou(*areas_of(decode(mask) & ~void, truth))) if truth.any() else 0.0

    chosen = fit(found.mask) if found.is_start else None
    return chosen, max([chosen or 0.0, *map(fit, found.outlines or ())])


def outcome(j_and_f: float, first_iou: float, best_iou: float) -> str:
    """Return the first of `OUTCOMES` that holds, by a sentence's J&F and `outline_ious`."""
    if j_and_f >= GOOD:
        return "good"
    if best_iou < FOUND:
        return "no_candidate"
    if first_iou < SAME_OBJECT:
        return "wrong_choice"
    return "poor_outline" if first_iou < GOOD else "lost"
