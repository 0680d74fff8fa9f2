"""Score objects one by one: matched / (matched + missed + false), at an IoU above 0.5.

This is the 2018 Data Science Bowl's score at its first threshold (Caicedo et al. 2019), pooled over
all frames. J&F does not notice where two objects are taken for one.
"""

from collections.abc import Sequence

import numpy as np
import pandas as pd
import scipy  # which loads a subpackage only when it is used
from pycocotools import mask as coco_mask

from losh.core.media.masks import Rle, area, share_within
from losh.core.media.stores import Annotation, FrameStore

MATCH = 0.5
"""The IoU above which two objects are the same."""
Counts = tuple[int, int, int]
"""Matched, missed and false objects."""


def plural_sentences(store: FrameStore, expressions: pd.DataFrame) -> frozenset[str]:
    """Return the sentences that mean several objects in some video."""
    return frozenset(
        row.text
        for row in expressions.itertuples()
        if len(store.videos[row.video].get("unions", {}).get(row.instance, ())) > 1
    )


def count_objects(masks: Sequence[Rle], truth: Annotation, meant: Sequence[str]) -> Counts:
    """Compare the objects that were found in a frame with the instances that are `meant`."""
    true = [code for name in meant if (code := truth.codes.get(name)) and area(code)]
    pairs = matches(masks, true)
    matched, void = int((pairs >= 0).sum()), truth.void_code
    others = (mask for mask, pair in zip(masks, pairs, strict=True) if pair < 0)
    false = sum(not void or share_within(mask, void) <= MATCH for mask in others)
    return matched, len(true) - matched, false


def object_scores(frames: Sequence[Counts]) -> dict[str, float]:
    """Return the score and its three counts; nothing without objects."""
    if not any(map(any, frames)):
        return {}
    matched, missed, false = map(sum, zip(*frames, strict=True))
    counts = {"matched_objects": matched, "missed_objects": missed, "false_objects": false}
    return {"object_accuracy": matched / (matched + missed + false)} | counts


def matches(masks: Sequence[Rle], truths: Sequence[Rle]) -> np.ndarray:
    """Return for each mask the index of its true object, or -1; none is matched twice."""
    if not (masks and truths):
        return np.full(len(masks), -1)
    ious = coco_mask.iou([*masks], [*truths], [0] * len(truths))
    return scipy.sparse.csgraph.maximum_bipartite_matching(
        scipy.sparse.csr_array(ious > MATCH), "column"
    )
