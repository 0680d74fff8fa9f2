"""Track in every whole frame on a GPU: frames are encoded, and masks fetched, in batches."""

from collections.abc import Iterator, Sequence
from copy import deepcopy
from itertools import combinations, groupby, islice, product

import numpy as np
import torch

from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.pretrained.sam2 import Sam2, Track, paste_all
from losh.video_tool.tracking.propagation import Propagation, has_neighbours
from losh.video_tool.tracking.thresholds import SAME_OBJECT_IOU
from losh.video_tool.tracking.tracked_objects import FrameMasks, apply_non_overlap, kept_neighbours


def track_in_batches(
    sam: Sam2, objects: Sequence[Sequence[Prompt]], numbers: range, images: Iterator[np.ndarray]
) -> Iterator[tuple[int, FrameMasks]]:
    """Yield each frame's number and the objects started so far, in one direction."""
    tracks: dict[int, Track] = {}
    for start in range(0, len(numbers), sam.batch):
        found: dict[int, FrameMasks] = {t: {} for t in numbers[start : start + sam.batch]}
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


class BatchedPropagation(Propagation):
    """A pass through every whole frame that checks its masks once per batch.

    Where a check fails, the batch is propagated again frame by frame, from the same features.
    """

    def propagate(self, images: Iterator[np.ndarray]) -> Iterator[tuple[int, FrameMasks]]:
        """Yield each frame's number and the objects started so far."""
        numbered = zip(self.numbers, self.encoder.ahead(self.numbers, images), strict=True)
        while batch := [*islice(numbered, self.encoder.sam.batch)]:
            for may_start, group in groupby(batch, lambda one: self._may_start(one[0])):
                run = dict(group)
                if found := not may_start and self._propagate_batch(run):
                    yield from found.items()
                    continue
                for t, image in run.items():
                    yield t, self.accept(t, image, self.predict(t, image))

    def _may_start(self, t: int) -> bool:
        return t in self.starts or any(has_neighbours(prompt) for _, prompt in self.prompts[t])

    def _propagate_batch(self, run: dict[int, np.ndarray]) -> dict[int, FrameMasks] | None:
        """Propagate through some frames; None, and nothing changes, unless all objects go on."""
        active = self.active
        motions = [deepcopy(one.motion) for one in active if one.motion and one.mask]
        if not active or len(motions) < len(active):
            return None
        restorers = [one.track.checkpoint() for one in active]
        resolves_overlaps = self.distractor_aware or self.neighbours
        pairs = [
            (a.track, b.track)
            for a, b in combinations(active, 2)
            if resolves_overlaps and a.is_distinct_from(b)
        ]
        logits, confidences, overlaps = [], [], []
        for t in run:
            (frame,) = self.encoder.kept[t]
            for one in active:
                one.track.advance(frame)
            for first, second in pairs:
                a, b = first.logits > 0, second.logits > 0
                overlaps.append((a & b).sum() / (a | b).sum())
                apply_non_overlap(first, second)
            logits += [one.track.logits for one in active]
            confidences += [one.track.confidence for one in active]
        masks = paste_all(logits, frame.window, frame.size)
        numbers = torch.stack(confidences + overlaps).tolist()
        is_valid = all(overlap <= SAME_OBJECT_IOU for overlap in numbers[len(masks) :])
        for (t, motion), mask in zip(product(run, motions), masks, strict=True):
            if not (is_valid and mask and motion.is_expected(t, run[t], mask)):
                for restore in restorers:
                    restore()
                return None
            motion.add(t, run[t], mask)
        for one, motion, mask in zip(active, motions, masks[-len(active) :], strict=True):
            one.motion, one.mask = motion, mask
        found, scored = {}, [*zip(masks, numbers, strict=False)]
        for k, t in enumerate(run):
            found[t] = self.latest = dict(
                zip(self.objects, scored[k * len(active) :], strict=False)
            )
            del self.encoder.kept[t]
        self.neighbours = kept_neighbours(self.neighbours, self.objects.values())
        return found
