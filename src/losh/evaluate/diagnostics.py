"""Our own scores of annotated frames: is it the right object, and is its mask stable over time."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from statistics import fmean
from typing import Any

from pycocotools import mask as coco_mask

from losh.core.media.masks import Rle, area
from losh.evaluate.setup import ExpressionRow


def is_right_object(mask: Rle, truths: dict[str, Rle], instance: str) -> bool | None:
    """Return whether a mask has a higher IoU with the referred instance than with each other one.

    An empty mask and a tie are wrong. None where the frame shows no other instance.
    """
    truth = truths[instance]
    # By pixels, not by name: a group of objects of which one is visible is that object.
    others = [one for one in truths.values() if area(one) and one["counts"] != truth["counts"]]
    if not others:
        return None
    own, *rivals = coco_mask.iou([mask], [truth, *others], [0] * (1 + len(others)))[0]
    return bool(own > max(rivals))


def with_stability(rows: Sequence[ExpressionRow]) -> list[ExpressionRow]:
    """Give each row the stability of its expression, if that has several scored frames.

    Stability is 1 minus the mean absolute change of IoU between successive scored frames. A mask
    that is always wrong is stable too, so read it beside the mean IoU.
    """
    ious: dict[tuple[str, ...], list[float]] = {}
    for row in sorted(rows, key=lambda row: row.key):
        ious.setdefault(row.key[:3], []).append(row.iou or 0.0)
    stability = {
        expression: 1 - fmean(abs(a - b) for a, b in pairwise(values))
        for expression, values in ious.items()
        if len(values) > 1
    }
    return [replace(row, stability=stability.get(row.key[:3])) for row in rows]


def diagnostic_scores(rows: Sequence[ExpressionRow]) -> dict[str, Any]:
    """Return `right_object` and `stability`, each the mean over the samples that have it.

    Under `sets`, each named expression set has the same, its `samples`, its `mean_iou` over the
    frames that show the object and, of whole videos, its `j_and_f`.
    """
    sets = {}
    for name in sorted({row.expression_set for row in rows} - {""}):
        part = [row for row in rows if row.expression_set == name]
        sets[name] = {"samples": len(part)} | _mean_iou(part) | _means(part, "j_and_f")
    return _means(rows) | ({"sets": sets} if sets else {})


def _mean_iou(rows: Sequence[ExpressionRow]) -> dict[str, float]:
    frames = [row.visible_frames or 0 for row in rows]
    if any(frames):  # of whole videos
        return {"mean_iou": fmean([row.visible_iou or 0.0 for row in rows], frames)}
    ious = [row.iou for row in rows if row.iou is not None]
    return {"mean_iou": fmean(ious)} if ious else {}


def _means(rows: Sequence[ExpressionRow], *further: str) -> dict[str, Any]:
    columns = {
        name: [value for row in rows if (value := getattr(row, name)) is not None]
        for name in (*further, "right_object", "stability")
    }
    return {name: fmean(values) for name, values in columns.items() if values}
