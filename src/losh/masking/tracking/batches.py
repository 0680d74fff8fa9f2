"""Track in every whole frame on a GPU: frames are encoded, and masks fetched, in batches."""

from collections.abc import Iterator, Sequence
from itertools import islice

import numpy as np
import torch

from losh.core.media.masks import Rle
from losh.networks.pretrained.prompts import Prompt
from losh.networks.pretrained.sam2 import Sam2, Track, paste_all

Found = dict[int, tuple[Rle | None, float]]
"""By object: its mask in one frame, and the confidence in that mask."""


def follow_in_batches(
    sam: Sam2, objects: Sequence[Sequence[Prompt]], numbers: range, images: Iterator[np.ndarray]
) -> Iterator[tuple[int, Found]]:
    """Yield each frame's number and the objects started so far, in one direction; see `track`."""
    tracks: dict[int, Track] = {}
    for start in range(0, len(numbers), sam.batch):
        found: dict[int, Found] = {t: {} for t in numbers[start : start + sam.batch]}
        pending = []
        for t, frame in zip(found, sam.encode_all([*islice(images, sam.batch)]), strict=True):
            for one in tracks.values():
                one.advance(frame)
            given = {i: p for i, prompts in enumerate(objects) for p in prompts if p.frame == t}
            for i, prompt in given.items():
                if objects[i][0].frame == t or (i in tracks and tracks[i].mask is None):
                    tracks[i] = Track(sam, frame, prompt, len(numbers) - numbers.index(t))
            pending += [(t, i, one.logits, one.confidence) for i, one in tracks.items()]
        if pending:
            masks = paste_all((logits for _, _, logits, _ in pending), frame.window, frame.size)
            scores = torch.stack([confidence for *_, confidence in pending]).tolist()
            for (t, i, _, _), mask, score in zip(pending, masks, scores, strict=True):
                found[t][i] = mask, score
        yield from found.items()
