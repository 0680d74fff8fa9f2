"""Refuse frames that cannot fit into memory, before the system ends the process without a word."""

import resource
from contextlib import suppress
from pathlib import Path

import psutil

from losh.errors import UserError

LIBRARIES = 700e6
"""Bytes of PyTorch, the tagger and the smallest model."""
WORKING = 10
"""Bytes per pixel, at least, for the decoder and for one frame's probabilities."""
CGROUPS = Path("/sys/fs/cgroup")


def memory_limit() -> int:
    """Return the bytes that this process may use: the machine's, `ulimit`'s or its container's."""
    swap = psutil.swap_memory().total
    limits = [psutil.virtual_memory().total + swap]
    limits += [resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_AS, resource.RLIMIT_DATA)]
    with suppress(OSError):  # not Linux
        group = Path(Path("/proc/self/cgroup").read_text().rpartition("::/")[2].strip())
        for folder in (group, *group.parents):  # Slurm limits the job, above its steps
            with suppress(OSError, ValueError):  # "max"
                limits.append(int((CGROUPS / folder / "memory.max").read_text()) + swap)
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
