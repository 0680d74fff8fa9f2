"""Refuse frames that cannot fit into memory, before the system ends the process without a word."""

import resource

import psutil

from losh.core.runtime.machine import memory_size
from losh.errors import UserError

LIBRARIES = 700e6
"""Bytes of PyTorch, the tagger and the smallest model."""
WORKING = 10
"""Bytes per pixel, at least, for the decoder and for one frame's probabilities."""


def memory_limit() -> int:
    """Return the bytes that this process may use: the machine's, `ulimit`'s or its container's."""
    limits = [memory_size() + psutil.swap_memory().total]
    limits += [resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_AS, resource.RLIMIT_DATA)]
    return min(limit for limit in limits if limit > 0)


def check_memory(name: str, size: tuple[int, int], frames: int) -> None:
    """Raise a UserError if `frames` RGB frames of `size` (H, W) cannot be held at once.

    The estimate is low, so that nothing that could run is refused.
    """
    needed, limit = LIBRARIES + size[0] * size[1] * (3 * frames + WORKING), memory_limit()
    if needed > limit:
        shrink = "the video: ffmpeg -i IN -vf scale=-2:720 OUT.mp4"
        raise UserError(
            f"{name} needs more than {needed / 1e9:.1f} GB of memory for {frames} frame(s) of "
            f"{size[1]} x {size[0]} at once, and the limit here is {limit / 1e9:.1f} GB",
            f"Lower --chunk, or shrink {shrink}" if frames > 1 else f"Shrink {shrink}",
        )
