"""The true flow of a generated dataset, for the metrics alone.

The stage's cache key leaves this module and its imports out (`ONLY_REPORTING`): an edit of the
generator must not cost the flow of other datasets.
"""

from collections.abc import Callable
from functools import partial

import numpy as np

from losh.core.media.stores import FrameStore
from losh.core.params import MovingShapesParams
from losh.core.runtime.unrecorded import unrecorded

TrueFlow = Callable[[str, int, int], tuple[np.ndarray, np.ndarray] | None]
"""(video, annotated frame, other frame) -> flow [H, W, 2] in px, and the objects, bool [H, W]."""


def true_flow_of(dataset: object, frames: FrameStore) -> TrueFlow | None:
    """Return the true flow of an entry of `datasets`; None if its motion is not known."""
    return partial(_of_shapes, dataset, frames) if isinstance(dataset, MovingShapesParams) else None


def _of_shapes(
    dataset: MovingShapesParams, frames: FrameStore, video: str, source: int, target: int
) -> tuple[np.ndarray, np.ndarray] | None:
    """Return None if the stored clip is not the one of these parameters, as after `repro -s`."""
    with unrecorded():
        from losh.data.moving_shapes.generate import frame_embedding
        from losh.data.moving_shapes.render import flow_between

    scene = frame_embedding(dataset, video)
    if max(source, target) >= scene.num_frames:
        return None
    flow, objects = flow_between(scene, source, target)
    stored = np.any([*frames.masks(video, source).values()], axis=0)
    return (flow, objects) if np.array_equal(stored, objects) else None
