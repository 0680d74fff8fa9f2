"""Mean average precision (mAP) of the queries' masks, by pycocotools."""

import contextlib
import io
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from pycocotools import mask as coco_mask
from pycocotools.coco import COCO
from pycocotools.cocoeval import COCOeval

from losh.core.media.masks import Rle, area
from losh.errors import UserError

MAX_DETECTIONS = 100  # per image; pycocotools' own limit for AP


@dataclass(frozen=True)
class Queries:
    """All queries of a sample, by descending score; ties keep their order."""

    scores: list[float]
    ious: list[float]
    """Of each mask with the true one."""
    is_absent: bool = False
    """Whether the frame lacks the object. An empty mask then has IoU 1, and is no detection."""


def queries_of(
    truth: Rle, scores: list[float], masks: list[Rle], is_absent: bool = False
) -> Queries:
    """Compare a sample's N masks with the true one, as pycocotools does.

    An empty predicted mask is a false positive, and an empty true mask is an object that nothing
    finds (IoU 0). With `is_absent` there is no object: a mask with a pixel is a false positive.

    Raises:
        UserError: a score is not finite.
    """
    if not np.isfinite(scores).all():
        raise UserError(
            "the model's scores are not finite numbers", "Its training failed: train again"
        )
    order = sorted(range(len(scores)), key=lambda i: -scores[i])
    if is_absent:
        ious = [float(not area(masks[i])) for i in order]
    else:
        ious = coco_mask.iou([masks[i] for i in order], [truth], [0])[:, 0].tolist()
    return Queries([scores[i] for i in order], ious, is_absent)


def average_precision(samples: Sequence[Queries]) -> dict[str, float]:
    """Return AP with all queries' masks (as published), and with the best query's alone (ours).

    Returns:
        `map_all_queries` (mean over IoU 0.5:0.95), `ap50_all_queries`, `ap75_all_queries`, and the
        same `..._best_query`. The samples' order decides between equal scores. Nothing if no
        sample has an object.
    """
    if all(sample.is_absent for sample in samples):
        return {}
    best = [Queries(one.scores[:1], one.ious[:1], one.is_absent) for one in samples]
    scores = {}
    for name, part in (("all_queries", samples), ("best_query", best)):
        precision = _precision(part)
        scores[f"map_{name}"] = float(precision.mean())
        scores[f"ap50_{name}"], scores[f"ap75_{name}"] = float(precision[0]), float(precision[5])
    return scores


def _precision(samples: Sequence[Queries]) -> np.ndarray:
    """Return pycocotools' AP at the 10 IoU thresholds from 0.5 by 0.05.

    Each sample is an image with at most one true object of one category, so its IoUs are enough:
    masks need not be kept.
    """
    truths, detections = list[dict[str, Any]](), list[dict[str, Any]]()
    for image, sample in enumerate(samples, start=1):
        common = {"image_id": image, "category_id": 1, "iscrowd": 0, "area": 1}
        truths += [] if sample.is_absent else [common | {"id": image}]
        for score, iou in zip(sample.scores, sample.ious, strict=True):
            if not (sample.is_absent and iou):
                # An id of 0 would mean "no match".
                detections.append(common | {"id": len(detections) + 1, "score": score})
    with contextlib.redirect_stdout(io.StringIO()):
        coco = [_coco(len(samples), annotations) for annotations in (truths, detections)]
        evaluation = COCOeval(*coco, iouType="bbox")  # "segm" would look for the masks
        ious = [() if one.is_absent else np.c_[one.ious[:MAX_DETECTIONS]] for one in samples]
        evaluation.computeIoU = lambda image, _: ious[image - 1]
        evaluation.params.maxDets = [MAX_DETECTIONS]
        # The split by size is not part of the protocol.
        evaluation.params.areaRng, evaluation.params.areaRngLbl = [[0, 1e10]], ["all"]
        evaluation.evaluate()
        evaluation.accumulate()
    # [thresholds, recalls, 1, 1, 1]: one category, all sizes, one limit of detections.
    return evaluation.eval["precision"][..., 0, 0, 0].mean(axis=1)


def _coco(images: int, annotations: list[dict[str, Any]]) -> COCO:
    coco = COCO()
    coco.dataset = {
        "images": [{"id": i} for i in range(1, images + 1)],
        "categories": [{"id": 1}],
        "annotations": annotations,
    }
    coco.createIndex()
    return coco
