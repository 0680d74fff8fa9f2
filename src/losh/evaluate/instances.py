"""Score objects one by one: matched / (matched + missed + false), at an IoU above 0.5.

This is the 2018 Data Science Bowl's score at its first threshold (Caicedo et al. 2019), pooled over
all frames. J&F does not notice where two objects are taken for one.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np
import pandas as pd
from pycocotools import mask as coco_mask
from scipy.sparse import csr_array
from scipy.sparse.csgraph import maximum_bipartite_matching

from losh.core.media.masks import Rle, area, share_within
from losh.core.media.stores import Annotation, FrameStore

MATCH = 0.5
"""The IoU above which two objects are the same."""


@dataclass
class InstanceCounts:
    """The objects of some sentences, in the frames so far."""

    sentences: frozenset[str]
    matched: int = 0
    missed: int = 0
    false: int = 0

    @classmethod
    def for_plurals(cls, store: FrameStore, expressions: pd.DataFrame) -> InstanceCounts:
        """Count the sentences that mean several objects in some video."""
        return cls(
            frozenset(
                row.text
                for row in expressions.itertuples()
                if len(store.videos[row.video].get("unions", {}).get(row.instance, ())) > 1
            )
        )

    def add(
        self, text: str, masks: Sequence[Rle] | None, truth: Annotation, meant: Sequence[str]
    ) -> None:
        """Count a frame's objects; None: the model draws one mask, without its objects."""
        if text not in self.sentences or masks is None:
            return
        true = [code for name in meant if (code := truth.codes.get(name)) and area(code)]
        pairs = matches(masks, true)
        matched, void = int((pairs >= 0).sum()), truth.void_code
        others = (mask for mask, pair in zip(masks, pairs, strict=True) if pair < 0)
        false = sum(not void or share_within(mask, void) <= MATCH for mask in others)
        self.count(matched, len(true) - matched, false)

    def count(self, matched: int, missed: int, false: int) -> None:
        """Add the counts of a frame or a video."""
        self.matched += matched
        self.missed += missed
        self.false += false

    @staticmethod
    def scores(parts: Iterable[InstanceCounts]) -> dict[str, float]:
        """Return the score and its three counts, of all processes; nothing without objects."""
        matched, missed, false = np.sum([(x.matched, x.missed, x.false) for x in parts], 0).tolist()
        if not (total := matched + missed + false):
            return {}
        counts = {"matched_objects": matched, "missed_objects": missed, "false_objects": false}
        return {"object_accuracy": matched / total} | counts


def matches(masks: Sequence[Rle], truths: Sequence[Rle]) -> np.ndarray:
    """Return for each mask the index of its true object, or -1; none is matched twice."""
    if not (masks and truths):
        return np.full(len(masks), -1)
    ious = coco_mask.iou([*masks], [*truths], [0] * len(truths))
    return maximum_bipartite_matching(csr_array(ious > MATCH), "column")
