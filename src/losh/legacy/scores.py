"""A score that only programs of earlier releases ask for."""

from collections.abc import Callable

import numpy as np

from losh.core.media.j_and_f import j_and_f
from losh.core.media.stores import FrameStore
from losh.core.media.videos import Size


def stored_j_and_f(
    store: FrameStore, video: str, t: int, instance: str, mask: Callable[[Size], np.ndarray]
) -> float:
    """Return J&F in an annotated frame, which may lack the instance.

    Args:
        mask: returns the prediction at the annotation's size.
    """
    masks, void, row = store.masks(video, t), store.void(video, t), store.videos[video]
    drawn = [*masks.values(), *([] if void is None else [void])]
    height, width = drawn[0].shape if drawn else (row["height"], row["width"])
    truth = masks.get(instance, np.zeros((height, width), bool))
    return sum(j_and_f(mask((height, width)), truth, void)) / 2
