"""The A2D-Sentences protocol: one annotated frame per sample.

JHMDB-Sentences and MovingShapes have it too, and each split of RefCOCO, where a picture is a window
of one frame.
"""

import contextlib
import io
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Any

import numpy as np
import pandas as pd
from pycocotools import mask as coco_mask
from pycocotools.coco import COCO
from pycocotools.cocoeval import COCOeval

from losh.core.media.masks import box_iou, box_of, decode
from losh.core.runtime.progress import Progress
from losh.data.clips.samples import Sample
from losh.errors import UserError
from losh.evaluate.diagnostics import diagnostic_scores, is_right_object, with_stability
from losh.evaluate.finished import Part
from losh.evaluate.mask_files import MaskNames, mask_png
from losh.evaluate.oracles import GROUPS, SINGLE_FRAME, Baselines
from losh.evaluate.setup import EvaluationSetup, ExpressionRow, Result, Rle, ShownMask, encode
from losh.inference.overlap import Areas, a2d_scores, areas_of, iou
from losh.inference.segmenter import Predictions, SamplePrediction, SampleSet, frame_of

MODEL = "LoSh"
MAX_DETECTIONS = 100  # an image; pycocotools' own limit for AP


@dataclass(frozen=True)
class Queries:
    """All queries of a sample, by descending score; ties keep their order."""

    scores: np.ndarray
    """float64 `[N]`."""
    ious: np.ndarray
    """float64 `[N]`: of each mask with the true one."""


@dataclass(frozen=True)
class ScoredSample:
    """What a process finds out about a sample."""

    row: ExpressionRow
    queries: Queries
    areas: dict[str, Areas]
    """MODEL or a trivial predictor -> the overlap of its mask with the true one."""
    single_frame: float | None
    """Expected IoU of the best single-frame guess; None if unknown."""

    def as_json(self) -> list[Any]:
        """Return all fields for `FinishedParts`."""
        queries = self.queries.scores, self.queries.ious
        return [self.row.as_json(), queries, self.areas, self.single_frame]

    @classmethod
    def from_json(cls, values: list[Any], sample: Sample) -> "ScoredSample":
        """Undo `as_json`."""
        row, queries, *others = values
        return cls(ExpressionRow.from_json(row, sample), Queries(*np.array(queries)), *others)


def evaluate_samples(setup: EvaluationSetup, samples: list[Sample]) -> Result:
    """Score samples, shared out over the processes, each once.

    The best query's mask gives the IoUs and precisions; all queries' masks give mAP as published,
    the best query's alone ours.
    """
    processes, skipped = setup.processes, list[str]()
    share = slice(processes.rank, None, processes.world)
    collect = skipped if setup.params.on_error == "skip" else None
    wanted = SampleSet(samples, setup.store, setup.root, share, collect)
    batches, scored = setup.segmenter.batches(wanted), dict[tuple[str, str], ScoredSample]()
    for batch in batches:
        if part := setup.finished.read([*map(_key, batch)]):
            pairs = zip(batch, part.scores, strict=True)
            scored |= {_key(one): ScoredSample.from_json(values, one) for one, values in pairs}
    is_done = [_key(batch[0]) in scored for batch in batches]
    bar = Progress(
        _predict_the_rest(setup, wanted, is_done),
        f"evaluate {setup.store.index['name']}",
        sum(map(len, batches)),
        initial=len(scored),
        unit="sample",
        disable=not processes.is_main,
    )
    baselines = Baselines(setup.store, setup.params.trivial)
    batch_of = {_key(sample): batch for batch in batches for sample in batch}
    for sample, masks in bar:
        scored[_key(sample)] = _score(setup, baselines, sample, masks, wanted)
        if all(_key(one) in scored for one in batch_of[_key(sample)]):
            _keep(setup, batch_of[_key(sample)], scored)
    for batch in batches if skipped else ():
        # For its masks: under the key of fewer samples, no later run takes it for the batch.
        if 0 < len(rest := [one for one in batch if _key(one) in scored]) < len(batch):
            _keep(setup, rest, scored)
    gathered = processes.gather((scored, skipped))
    by_id = {name: one for part, _ in gathered for name, one in part.items()}
    # The order decides between equal scores of different samples in mAP.
    every = [by_id[name] for name in sorted(by_id)]
    rows = with_stability([one.row for one in every])
    return Result(
        _metrics(every) | diagnostic_scores(rows) if every else {},
        rows,
        [why for _, part in gathered for why in part],
    )


def _key(sample: Sample) -> tuple[str, str]:
    return sample.sample_id, sample.expression_set


def _predict_the_rest(
    setup: EvaluationSetup, wanted: SampleSet, is_done: list[bool]
) -> Predictions:
    """Predict this process's batches that are not done.

    They stay the batches of an uninterrupted run, since a clip's padding depends on its batch.
    """
    first, world = setup.processes.rank, setup.processes.world
    for done, run in groupby(is_done):
        end = first + world * len(list(run))
        if not done:
            wanted.share = slice(first, end, world)
            yield from setup.segmenter.annotated_frames(wanted)
        first = end


def _keep(
    setup: EvaluationSetup, batch: list[Sample], scored: dict[tuple[str, str], ScoredSample]
) -> None:
    keys, names = [*map(_key, batch)], MaskNames(setup.store.index)
    part = Part([scored[key].as_json() for key in keys])
    if setup.params.write_masks:
        for row in (scored[key].row for key in keys):
            assert row.shown is not None
            part.masks[names.mask(row, row.shown.frame)] = mask_png(decode(row.shown.scored))
    setup.finished.write(keys, part)


def _score(
    setup: EvaluationSetup,
    baselines: Baselines,
    sample: Sample,
    predicted: SamplePrediction,
    wanted: SampleSet,
) -> ScoredSample:
    """Score one sample against the true masks of its frame."""
    t, truths = frame_of(sample), wanted.truths(sample)
    truth, best, scores = truths[sample.instance], predicted.best, predicted.scores
    *codes, true_code = encode(np.concatenate([predicted.masks, truth[None]]))
    streams = setup.encoded_streams(predicted.streams)
    kind, single_frame = baselines.kind(sample, t, truths)
    # Column-major as the true masks are: comparing arrays of two layouts is slow.
    masks = {MODEL: np.asfortranarray(predicted.masks[best])} | baselines.masks(sample, truths)
    areas = {name: areas_of(mask, truth) for name, mask in masks.items()}
    row = ExpressionRow(
        sample.video,
        sample.expression_set,
        sample.expression_id,
        sample.instance,
        t,
        1,
        sample.long,
        sample.short,
        None if setup.given else float(scores[best]),
        float(iou(*areas[MODEL])),
        *areas[MODEL],
        kind=kind,
        right_object=is_right_object(masks[MODEL], truths, sample.instance),
        box_iou=box_iou(box_of(codes[best]), box_of(true_code)) if sample.picture else None,
        lowered_to=min(wanted.halved, default=None),
        missing_masks=1 if setup.given and t in setup.given.gaps(sample) else None,
        shown=ShownMask(t, codes[best], streams, sample),
    )
    return ScoredSample(row, queries_of(true_code, scores, codes), areas, single_frame)


def _metrics(samples: list[ScoredSample]) -> dict[str, Any]:
    """Return all scores, those of the trivial predictors, and those by kind of expression."""
    areas = {name: [one.areas[name] for one in samples] for name in samples[0].areas}
    scores = {name: a2d_scores(pairs) for name, pairs in areas.items()}
    ious = pd.DataFrame({name: iou(*np.transpose(pairs)) for name, pairs in areas.items()})
    if samples[0].single_frame is not None:
        ious[SINGLE_FRAME] = [one.single_frame for one in samples]
        scores[SINGLE_FRAME] = {"mean_iou": float(ious[SINGLE_FRAME].mean())}
    metrics: dict[str, Any] = scores.pop(MODEL)
    if samples[0].row.score is not None:
        metrics |= average_precision([one.queries for one in samples])
    if boxes := [one.row.box_iou for one in samples if one.row.box_iou is not None]:
        metrics["box_accuracy"] = float(np.mean(np.array(boxes) >= 0.5))
    if scores:
        metrics["trivial"] = scores
    kinds, by_group = pd.Series([one.row.kind for one in samples]), {}
    for group, members in GROUPS.items():
        part = ious[kinds.isin(members)]
        if len(part):
            means = part.mean().to_dict()
            by_group[group] = {
                "samples": len(part),
                "mean_iou": means.pop(MODEL),
                "trivial": means,
            }
    return metrics | ({"kinds": by_group} if by_group else {})


def queries_of(truth: Rle, scores: np.ndarray, masks: list[Rle]) -> Queries:
    """Compare a sample's N masks with the true one, as pycocotools does.

    An empty predicted mask is a false positive, and an empty true mask is an object that nothing
    finds (IoU 0).

    Raises:
        UserError: a score is not finite.
    """
    if not np.isfinite(scores).all():
        raise UserError(
            "the model's scores are not finite numbers", "Its training failed: train again"
        )
    order = np.argsort(-scores, kind="stable")
    ious = coco_mask.iou([masks[i] for i in order], [truth], [0])
    return Queries(scores[order], np.asarray(ious)[:, 0])


def average_precision(samples: Sequence[Queries]) -> dict[str, float]:
    """Return AP with all queries' masks (as published), and with the best query's alone (ours).

    Returns:
        `map_all_queries` (mean over IoU 0.5:0.95), `ap50_all_queries`, `ap75_all_queries`, and the
        same `..._best_query`. The samples' order decides between equal scores.
    """
    best = [Queries(sample.scores[:1], sample.ious[:1]) for sample in samples]
    scores = {}
    for name, part in (("all_queries", samples), ("best_query", best)):
        precision = _precision(part)
        scores[f"map_{name}"] = float(precision.mean())
        scores[f"ap50_{name}"], scores[f"ap75_{name}"] = float(precision[0]), float(precision[5])
    return scores


def _precision(samples: Sequence[Queries]) -> np.ndarray:
    """Return pycocotools' AP at the 10 IoU thresholds from 0.5 by 0.05.

    Each sample is an image with one true object of one category, so its IoUs are enough: masks need
    not be kept.
    """
    truths, detections = list[dict[str, Any]](), list[dict[str, Any]]()
    for image, sample in enumerate(samples, start=1):
        common = {"image_id": image, "category_id": 1, "iscrowd": 0, "area": 1}
        truths.append(common | {"id": image})
        for score in sample.scores.tolist():
            # An id of 0 would mean "no match".
            detections.append(common | {"id": len(detections) + 1, "score": score})
    with contextlib.redirect_stdout(io.StringIO()):
        coco = [_coco(len(samples), annotations) for annotations in (truths, detections)]
        evaluation = COCOeval(*coco, iouType="bbox")  # "segm" would look for the masks
        evaluation.computeIoU = lambda image, _: samples[image - 1].ious[:MAX_DETECTIONS, None]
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
