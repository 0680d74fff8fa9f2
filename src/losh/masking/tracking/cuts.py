"""Find a video's hard cuts: changes that no motion explains, and that stand alone in time."""

from collections.abc import Sequence
from itertools import pairwise

import cv2
import numpy as np

from losh.core.media.videos import Video

SIZE = (128, 72)
"""Width and height at which frames are compared."""
LEAST = 3.0
"""Mean difference in levels of 255 below which a change is no cut."""
SUDDEN = 2.5
"""How many times a cut exceeds the changes around it."""
NEAR, FAR = 2, 12
"""A cut exceeds all changes within NEAR frames, unlike a flash. It exceeds all but one within FAR
frames, unlike the steps of a video that repeats its frames."""


def find_shots(video: Video) -> list[range]:
    """Return the frames of each shot, in order. Fades and dissolves are not found."""
    estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
    estimator.setFinestScale(1)
    small = (cv2.resize(one.image, SIZE, interpolation=cv2.INTER_AREA) for one in video.frames())
    changes = [_unexplained(estimator, *pair) for pair in pairwise(small)]
    cuts = [i + 1 for i in range(len(changes)) if _is_cut(changes, i)]
    return [range(*ends) for ends in pairwise([0, *cuts, video.count])]


def _unexplained(estimator: cv2.DISOpticalFlow, first: np.ndarray, second: np.ndarray) -> float:
    """Return the mean difference between two RGB pictures that flow and exposure leave."""
    lit = cv2.convertScaleAbs(first, alpha=np.clip(second.mean() / (first.mean() + 1e-6), 0.5, 2))
    source, target = (cv2.cvtColor(one, cv2.COLOR_RGB2GRAY) for one in (lit, second))
    flow = estimator.calc(target, source, np.zeros((*target.shape, 2), np.float32))
    y, x = np.indices(target.shape, np.float32) + flow.transpose(2, 0, 1)[::-1]
    moved = cv2.remap(lit, x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
    return min(float(cv2.absdiff(one, second).mean()) for one in (moved, lit, first))


def _is_cut(changes: Sequence[float], i: int) -> bool:
    def around(reach: int) -> list[float]:
        return sorted([*changes[max(i - reach, 0) : i], *changes[i + 1 : i + 1 + reach]])

    rivals = around(NEAR) + around(FAR)[:-1]
    return bool(rivals) and changes[i] > max(LEAST, SUDDEN * max(rivals))
