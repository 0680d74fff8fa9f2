"""The unsupervised task of the DAVIS benchmark, and means of J and F.

Papers print Refer-DAVIS17 by the unsupervised task, whose input is a label map for each frame
(`predict.label_map`, by the inference script that the published systems share):

* The objects are 1 to the largest id in the first annotated frame; every frame counts.
* J and F of each predicted with each true object are averaged over the frames, and the assignment
  with the largest sum of their means is taken; missing predictions are empty masks. This is
  generous: an object found under another's expression counts as found.
"""

from collections.abc import Iterable
from math import fsum

import numpy as np
import scipy  # which loads a subpackage only when it is used

from losh.core.media.j_and_f import JF, pairwise_j_and_f


def mean_scores(scores: Iterable[JF]) -> dict[str, float]:
    """Return `j`, `f` and `j_and_f` (the mean of both), each the mean over objects."""
    js, fs = zip(*scores, strict=True)
    # fsum: the same to the last bit in whatever order processes send them.
    j, f = fsum(js) / len(js), fsum(fs) / len(fs)
    return {"j": j, "f": f, "j_and_f": (j + f) / 2}


class UnsupervisedVideo:
    """Scores one video in DAVIS's unsupervised task, frame by frame."""

    def __init__(self, num_predicted: int, first_frame: Iterable[str]) -> None:
        """Expect labels up to `num_predicted`; `first_frame` holds the ids of its true objects."""
        last = max((int(instance) for instance in first_frame), default=0)
        self.instances = [str(instance) for instance in range(1, last + 1)]
        # What is not predicted is an empty mask.
        self.num_labels = max(num_predicted, last)
        self.last_label = self.num_frames = 0
        self.sums = np.zeros((2, self.num_labels, last))

    def measure(
        self, labels: np.ndarray, truths: np.ndarray, void: np.ndarray | None = None
    ) -> tuple[np.ndarray, int]:
        """Return J and F of each label with each true object in a frame, and its last label.

        Args:
            labels: uint8 `[H, W]`, of `label_map`.
            truths: bool `[O, H, W]`, the true masks of `instances`.
            void: bool `[H, W]`: pixels that count neither way.
        """
        last = int(labels.max())
        # All later labels are empty masks with equal scores, so the first of them stands for all.
        count = min(last + 1, self.num_labels)
        predictions = labels == np.arange(1, count + 1, dtype=np.uint8)[:, None, None]
        scores = np.array(pairwise_j_and_f(predictions, truths, void))
        return scores[:, np.minimum(np.arange(self.num_labels), count - 1)], last

    def add(self, scores: np.ndarray, last: int) -> None:
        """Add an annotated frame, by the result of `measure`."""
        self.sums += scores
        self.num_frames += 1
        self.last_label = max(self.last_label, last)

    def scores(self) -> list[JF]:
        """Return the true objects' scores under the best assignment, in their order."""
        # The benchmark counts objects up to the last label that occurs: higher labels, all empty,
        # are not candidates.
        candidates = max(self.last_label, len(self.instances))
        j, f = self.sums[:, :candidates] / self.num_frames  # [P, O] each
        predicted, true = scipy.optimize.linear_sum_assignment((j + f) / 2, maximize=True)
        by_object = sorted(zip(true, predicted, strict=True))
        return [(float(j[p, o]), float(f[p, o])) for o, p in by_object]
