"""What the frozen detector and SAM 2 find in stored pictures, as one file per picture."""

import os
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from losh.core.media.stores import FrameStore
from losh.core.params import ZeroShotParams
from losh.core.reuse.items import write_item
from losh.core.runtime.machine import pick_device
from losh.networks.pretrained.computing import compute_of
from losh.video_tool.candidates.key_frames import FLOW_SIZE, KeyFrame
from losh.video_tool.candidates.proposals import Proposer

KERNELS = {"ONEDNN_PRIMITIVE_CACHE_CAPACITY": "128", "LRU_CACHE_CAPACITY": "128"}
"""Compiled CPU kernels that torch keeps. Each size of picture has its own, and by default they fill
4 GB within a thousand pictures."""


def detect_pictures(
    params: ZeroShotParams, frames: Path, tasks: Sequence[tuple[str, Path]]
) -> list[None]:
    """Detect and outline the objects of stored pictures, each a name and its item.

    An item's values are the regions, each with `label`, `confidence` and `mask`.
    """
    for name, value in KERNELS.items():
        os.environ.setdefault(name, value)
    store, device = FrameStore(frames), pick_device()
    at_rest = np.zeros((*FLOW_SIZE[::-1], 2), np.float32)
    for name, target in tasks:
        with compute_of(params, device).running():
            found = Proposer({0: KeyFrame(store.frame(name, 0), at_rest)}, params, device).classed()
        write_item(
            target, [{"label": r.label, "confidence": r.confidence, "mask": r.mask} for r in found]
        )
    return [None] * len(tasks)
