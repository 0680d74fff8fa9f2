"""The A2D-Sentences protocol: one annotated frame per sample.

JHMDB-Sentences, MovingShapes and RefCOCO use the same protocol; a picture is a window of one frame.
In a user's folder, a frame that lacks the object is a sample too, whose true mask is empty.
"""

from functools import partial
from typing import Any
from urllib.parse import quote

import numpy as np
import pandas as pd

from losh.core.media.masks import areas_of, box_iou, box_of, decode, encode_mask, iou
from losh.core.media.overlap import a2d_scores
from losh.data.clips.samples import Sample
from losh.evaluate.average_precision import average_precision, queries_of
from losh.evaluate.diagnostics import diagnostic_scores, is_right_object, with_stability
from losh.evaluate.mask_metrics import measure_mask
from losh.evaluate.masks import SampleMasks
from losh.evaluate.oracles import GROUPS, SINGLE_FRAME, Baselines
from losh.evaluate.setup import (
    ExpressionRow,
    ModelSetup,
    Result,
    ScoredSample,
    ShownMask,
)
from losh.evaluate.shards import SampleShard
from losh.inference.segmenter import SampleSet, frame_of

MODEL = "LoSh"


def score_samples(setup: ModelSetup, samples: list[Sample]) -> Result:
    """Score the masks of each sample's annotated frame by IoU, precision and mAP.

    The best query's mask gives the IoUs and precisions. mAP is computed from all queries' masks, as
    published, and from the best query's alone (ours).
    """
    shard, baselines = SampleShard(setup, samples), Baselines(setup.store, setup.params.trivial)
    shard.score(partial(_score_sample, setup, baselines, shard.wanted))
    scored, skipped = shard.gather()
    rows = with_stability([one.row for one in scored])
    return Result(_metrics(scored) | diagnostic_scores(rows) if scored else {}, rows, skipped)


def _score_sample(
    setup: ModelSetup,
    baselines: Baselines,
    wanted: SampleSet,
    sample: Sample,
    predicted: SampleMasks,
) -> ScoredSample:
    """Compute the IoU of a sample's best mask, of all its queries, and of the trivial baselines."""
    t, truths = frame_of(sample), wanted.truths(sample)
    truth, best, scores = truths[sample.instance], predicted.best, predicted.scores
    codes, true_code = predicted.masks, encode_mask(truth)
    is_absent = setup.store.traits.may_be_absent and not truth.any()
    streams = setup.named_streams(predicted.streams)
    kind, single_frame = baselines.kind(sample, t, truths)
    masks = {MODEL: decode(codes[best])} | baselines.masks(sample, truths)
    areas = {name: areas_of(mask, truth) for name, mask in masks.items()}
    has_box = sample.picture and not is_absent
    where = f"video {sample.video}, expression {sample.expression_id}, frame {t}"
    row = ExpressionRow(
        sample.video,
        sample.expression_set,
        sample.expression_id,
        sample.instance,
        t,
        1,
        sample.long,
        sample.short,
        scores[best] if scores else None,
        float(iou(*areas[MODEL])),
        *areas[MODEL],
        kind=kind,
        is_absent=is_absent,
        right_object=None if is_absent else is_right_object(masks[MODEL], truths, sample.instance),
        box_iou=box_iou(box_of(codes[best]), box_of(true_code)) if has_box else None,
        missing_masks=1 if predicted.is_gap else None,
        sources=" ".join(map(quote, sample.sources)) or None,
        shown=ShownMask(t, codes[best], streams, sample),
        metrics=measure_mask(masks[MODEL], truth, sample=where),
        **vars(predicted.cost),
    )
    queries = queries_of(true_code, np.array(scores or [1.0]), codes, is_absent)
    return ScoredSample(row, queries, areas, single_frame)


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
