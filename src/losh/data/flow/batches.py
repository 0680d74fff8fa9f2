"""The batches of stage compute_flow: frames at the method's size, decoded ahead in threads."""

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, closing
from itertools import batched, cycle

import numpy as np

from losh.core.media.resizing import resize_frame
from losh.core.media.stores import FrameStore
from losh.core.runtime.prefetch import read_ahead
from losh.data.flow.cache import Pair, Task

_AHEAD = 10
"""Frames that each thread decodes ahead."""
Batch = tuple[Sequence[Pair], np.ndarray, list[Pair]]
"""Pairs of a video; their frames, uint8 [N, H, W, 3] RGB; and each pair's indices in those."""


def decoded_batches(
    frames: FrameStore,
    tasks: Sequence[Task],
    running_size: Callable[[int, int], tuple[int, int]],
    pairs_at_once: Callable[[int, int], int],
    threads: int,
) -> Generator[Iterator[Batch]]:
    """Yield the batches of each task's lacking pairs. Take them all before the next task's.

    Args:
        running_size: gives the method's (rows, columns) for a stored frame's.
        pairs_at_once: gives the pairs of a batch for that size.
    """

    def decode(video: str, t: int, size: tuple[int, ...] | None = None) -> np.ndarray:
        image = frames.frame(video, t)
        height, width = size or running_size(image.shape[0], image.shape[1])
        return resize_frame(image, (height, width))

    def batches(task: Task) -> Iterator[Batch]:
        numbers = iter(_frames_of(task.lacking))
        if (first := next(numbers, None)) is None:
            return
        ready = {first: next(images)}
        size = ready[first].shape[:2]
        for pairs in batched(task.lacking, pairs_at_once(*size), strict=False):
            used = _frames_of(pairs)
            while used[-1] not in ready:
                t, image = next(numbers), next(images)
                # A video's frames may differ by a pixel.
                ready[t] = image if image.shape[:2] == size else decode(task.video, t, size)
            ready = {t: image for t, image in ready.items() if t >= used[0]}  # pairs are sorted
            indices = [(used.index(a), used.index(b)) for a, b in pairs]
            yield pairs, np.stack([ready[t] for t in used]), indices

    wanted = [(task.video, t) for task in tasks for t in _frames_of(task.lacking)]
    with ExitStack() as stack:
        shares = ((decode(*frame) for frame in wanted[i::threads]) for i in range(threads))
        readers = [stack.enter_context(closing(read_ahead(share, _AHEAD))) for share in shares]
        images = map(next, cycle(readers))
        yield from map(batches, tasks)


def _frames_of(pairs: Sequence[Pair]) -> list[int]:
    return sorted({t for pair in pairs for t in pair})
