"""The A2D-Sentences protocol: one annotated frame per sample.

JHMDB-Sentences, MovingShapes and RefCOCO use the same protocol; a picture is a window of one frame.
In a user's folder, a frame that lacks the object is a sample too, whose true mask is empty.
"""

from dataclasses import dataclass, replace
from functools import cache
from typing import Any
from urllib.parse import quote

import numpy as np
import pandas as pd

from losh.core.media.masks import Areas, areas_of, box_iou, box_of, decode, iou
from losh.core.media.stores import Annotation
from losh.data.clips.samples import Sample
from losh.evaluate.average_precision import Queries, average_precision, queries_of
from losh.evaluate.diagnostics import diagnostic_scores, is_right_object, with_stability
from losh.evaluate.mask_files import MaskNames, mask_png
from losh.evaluate.mask_metrics import measure_mask
from losh.evaluate.oracles import GROUPS, SINGLE_FRAME, Baselines, expected_scores
from losh.evaluate.setup import ExpressionRow, Result, Setup, ShownMask, ShownSample
from losh.inference.finished_parts import Part
from losh.inference.masks import SampleMasks
from losh.inference.segmenter import SampleSet, frame_of

MODEL = "LoSh"


@dataclass(frozen=True)
class ScoredSample:
    """The scores of one annotated frame, from which the dataset's scores are computed."""

    row: ExpressionRow
    queries: Queries
    areas: dict[str, list[Areas]]
    """The model or a trivial baseline -> intersection and union of each mask that it may take."""
    single_frame: float | None
    """Expected IoU of the best single-frame guess; None if unknown."""


def score_samples(setup: Setup, samples: list[Sample]) -> Result:
    """Score the masks of each sample's annotated frame by IoU, precision and mAP.

    The best query's mask gives the IoUs and precisions. mAP is computed from all queries' masks, as
    published, and from the best query's alone (ours).
    """
    share = setup.processes.share
    skipped = list[str]() if setup.params.on_error == "skip" else None
    own = _score_share(setup, SampleSet(samples, setup.store, setup.root, share, skipped))
    shares = setup.processes.gather((own, skipped or []))
    scored = {sample: one for part, _ in shares for sample, one in part.items()}
    # The order decides between equal scores of different samples in mAP.
    order = sorted(scored, key=lambda sample: (sample.sample_id, sample.expression_set))
    rows = with_stability([_with_sample(scored[sample].row, sample) for sample in order])
    metrics = _metrics([scored[x] for x in order]) | diagnostic_scores(rows) if scored else {}
    return Result(metrics, rows, [why for _, part in shares for why in part])


def _with_sample(row: ExpressionRow, sample: Sample) -> ExpressionRow:
    """Add what is not kept with the scores. A set only groups them, and so may have changed."""
    shown = ShownSample(**vars(row.shown), sample=sample)
    return replace(row, expression_set=sample.expression_set, shown=shown)


def _score_share(setup: Setup, wanted: SampleSet) -> dict[Sample, ScoredSample]:
    """Score this process's batches, as far as their scores are not kept; keep each when done."""
    batches, scored = setup.masks.batches(wanted), dict[Sample, ScoredSample]()
    names, identity = MaskNames(setup.store.index), cache(setup.identity)

    def key(batch: list[Sample]) -> list[Any]:
        asked = [(vars(replace(one, expression_set="")), identity(one.video)) for one in batch]
        return asked

    def keep(batch: list[Sample]) -> None:
        part = Part([scored[one] for one in batch])
        for row in (scored[one].row for one in batch if setup.params.write_masks):
            assert row.shown is not None
            part.masks[names.mask(row, row.shown.frame)] = mask_png(decode(row.shown.scored))
        setup.finished.write(key(batch), part)

    for batch in batches:
        if kept := setup.finished.read(key(batch), list[ScoredSample]):
            scored |= dict(zip(batch, kept.values, strict=True))
    left = [number for number, batch in enumerate(batches) if batch[0] not in scored]
    batch_of = {sample: batch for batch in batches for sample in batch}
    baselines = Baselines(setup.store, setup.params.trivial)
    with setup.progress("sample", len(batch_of), len(scored)) as bar:
        for sample, masks in setup.masks.of_samples(wanted, left):
            scored[sample] = _score_sample(setup, baselines, sample, wanted.truths(sample), masks)
            if all(one in scored for one in batch_of[sample]):
                keep(batch_of[sample])
            bar.update()
    return scored


def _score_sample(
    setup: Setup,
    baselines: Baselines,
    sample: Sample,
    truths: Annotation,
    predicted: SampleMasks,
) -> ScoredSample:
    """Compute the IoU of a sample's best mask, of all its queries, and of the trivial baselines."""
    t, truth, true_code = frame_of(sample), truths[sample.instance], truths.codes[sample.instance]
    codes, best, scores = predicted.masks, predicted.best, predicted.scores
    is_absent = setup.store.traits.may_be_absent and not truth.any()
    streams = setup.named_streams(predicted.streams)
    kind, single_frame = baselines.kind(sample, t, truths)
    own = areas_of(mask := decode(codes[best]), truth)
    areas = {MODEL: [own]} | baselines.areas(sample, truths)
    right = None if is_absent else is_right_object(codes[best], truths.codes, sample.instance)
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
        float(iou(*own)),
        *own,
        kind=kind,
        empty=(int(not mask.any()), 1) if truth.any() and not predicted.is_gap else (0, 0),
        is_absent=is_absent,
        right_object=right,
        box_iou=box_iou(box_of(codes[best]), box_of(true_code)) if has_box else None,
        missing_masks=1 if predicted.is_gap else None,
        sources=" ".join(map(quote, sample.sources)) or None,
        shown=ShownMask(t, codes[best], streams),
        metrics=measure_mask(mask, truth, sample=where),
        **vars(predicted.cost),
    )
    queries = queries_of(true_code, scores or [1.0], codes, is_absent)
    return ScoredSample(row, queries, areas, single_frame)


def _metrics(samples: list[ScoredSample]) -> dict[str, Any]:
    """Return all scores, those of the trivial predictors, and those by kind of expression."""
    areas = {name: [one.areas[name] for one in samples] for name in samples[0].areas}
    scores = {name: expected_scores(choices) for name, choices in areas.items()}
    ious = pd.DataFrame(areas).map(lambda choices: iou(*np.transpose(choices)).mean())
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
