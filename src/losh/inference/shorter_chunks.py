"""Read a video in shorter chunks where memory runs out."""

import gc
from collections.abc import Callable

import torch

from losh.errors import is_out_of_memory
from losh.inference.interface import ChunkedTracker, Tracker


def within_memory[T](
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
            if not (is_out_of_memory(error) and isinstance(tracker, ChunkedTracker)):
                raise
            if not (halved := tracker.halved(frames)):
                raise
        tracker, chunk = halved
        # Not in the `except` block, where the traceback still holds the tensors.
        gc.collect()
        torch.cuda.empty_cache()
