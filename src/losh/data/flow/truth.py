"""The true flow of a generated dataset, for the metrics alone.

The stage's cache key leaves this module and its imports out (`ONLY_REPORTING`): an edit of the
generator must not cost the flow of other datasets.
"""

import numpy as np

from losh.core.media.stores import FrameStore
from losh.core.params import MovingShapesParams
from losh.core.runtime.unrecorded import unrecorded


def true_flow(
    dataset: object, frames: FrameStore, video: str, source: int, target: int
) -> tuple[np.ndarray, np.ndarray] | None:
    """Return the flow [H, W, 2] in px from an annotated frame, and its objects, bool [H, W].

    None if the motion of this entry of `datasets` is not known, or if the stored clip is not the
    one of its parameters, as after `repro -s`.
    """
    if not isinstance(dataset, MovingShapesParams):
        return None
    with unrecorded():
        from losh.data.moving_shapes.generate import scene_of
        from losh.data.moving_shapes.render import flow_between

    scene = scene_of(dataset, video)
    if max(source, target) >= scene.num_frames:
        return None
    flow, objects = flow_between(scene, source, target)
    stored = np.any([*frames.masks(video, source).values()], axis=0)
    return (flow, objects) if np.array_equal(stored, objects) else None
