"""Read a video in shorter chunks where memory runs out."""

import gc
from collections.abc import Callable
from dataclasses import replace
from typing import Any, TypeVar

import torch

from losh.core.media.windows import chunks
from losh.errors import is_out_of_memory
from losh.inference.interface import Tracker
from losh.inference.tracker import WholeVideoTracker

T = TypeVar("T")


def within_memory(
    work: Callable[[Tracker], T], tracker: Tracker, frames: int
) -> tuple[T, int | None]:
    """Call `work` on one video; whenever memory runs out, call it again with half the chunk.

    Each video starts with the tracker's own chunk, so its masks do not depend on other videos.

    Args:
        frames: the video's length.

    Returns:
        The work's result, and the frames per chunk if they had to be lowered.
    """
    chunk = None
    while True:
        try:
            return work(tracker), chunk
        except Exception as error:
            if not (is_out_of_memory(error) and (halved := _halved(tracker, frames))):
                raise
        tracker, chunk = halved
        # Not in the `except` block, where the traceback still holds the tensors.
        gc.collect()
        torch.cuda.empty_cache()


def _halved(tracker: Any, frames: int) -> tuple[Tracker, int] | None:
    """Return a tracker with half the chunk, and that chunk; None at a chunk of one frame."""
    if isinstance(tracker, WholeVideoTracker):
        longest = max(map(len, chunks(frames, tracker.chunk or frames)))
        half = (longest + 1) // 2
        return (replace(tracker, chunk=half), half) if longest > 1 else None
    for name in ("inner", "network"):  # of a refining tracker, and of a model with a fallback
        if hasattr(tracker, name) and (halved := _halved(getattr(tracker, name), frames)):
            return replace(tracker, **{name: halved[0]}), halved[1]
    return None
