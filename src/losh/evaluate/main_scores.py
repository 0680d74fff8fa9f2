"""The few scores that a reader meets first: in `losh summary --brief`, and in DVC's tables."""

from collections.abc import Container, Iterable
from typing import Any

from losh.evaluate.mask_metrics import MASK_METRICS

BRIEF = (
    *("j_and_f", "per_expression.mean.j_and_f", "mean_iou", "overall_iou", "map_all_queries"),
    *("j", "f", "box_accuracy", "val_true_boxes.box_accuracy"),
)
"""The first of these that a protocol gives is its main score, which ranks models in every command:
J&F of whole videos, on DAVIS per expression; mean IoU of annotated frames; or else box accuracy."""
_OF_DAVIS = tuple(f"davis_unsupervised.mean.{key}" for key in ("j_and_f", "j", "f"))
AS_PUBLISHED = (_OF_DAVIS[0], "val.overall_iou")
"""What papers lead with on DAVIS and RefCOCO. The first has no interval, and so cannot rank."""
SUBSET, GIVEN, VARIANT, LOWERED = "subset", "given_masks", "scored_with", "out_of_memory"
GAPS, ASSUMED, NO_OBJECT = "missing_masks", "assumes", "without_object"
PUBLISHED, MODEL_LABELS, REFUSED = "beside_published", "model_labelled", "refused"
SUBMISSION, READ_AS = "submission", "read_as"
LEARNT_VIDEOS, ONLY_LEARNT = "learnt_videos", "only_learnt_videos"
NOT_AS_RUN = "not_as_run"
"""Only in the tables of `losh score`."""
SCORED = "scored_samples"
"""Split -> the name of its scored samples, made by `losh.data.sample_digest`."""
ABSENT_SAMPLES = "absent_samples"
"""How many annotated frames of a user's folder were scored against an empty truth."""
ABSENT_FRAMES = "left_out_frames"
"""Only in the results of 0.17.0, which did not score those frames."""
MARKS = {
    SUBSET: "are a subset's: {}",
    GIVEN: "are those of the masks in {}; no model was run",
    READ_AS: "rest on how the files were read: {}",
    LEARNT_VIDEOS: "leave out {}",
    ONLY_LEARNT: "are no test: the model was trained on {}",
    NOT_AS_RUN: "may differ from the run's own: {}",
    VARIANT: "are of {}",
    LOWERED: "can differ on a larger device: {}",
    GAPS: "have gaps: {}",
    REFUSED: "count {} as empty masks, since the model refused them (expressions.csv says why)",
    ASSUMED: "assume, where they are per sentence, {}",
    NO_OBJECT: "include sentences whose object has no pixel: {}",
    ABSENT_FRAMES: "leave out {}",
    MODEL_LABELS: "measure agreement with a model, not accuracy: {}",
    PUBLISHED: "stand beside a published one: {}",
    SUBMISSION: "lack that of the benchmark's server: {}",
}
"""Keys of texts in metrics/eval/D.json and metrics/main/D.json -> what "The scores ..." are."""


def marks_of(scores: dict[str, Any]) -> list[str]:
    """Return what a reader must know of these scores; each text continues "The scores"."""
    return [text.format(scores[key]) for key, text in MARKS.items() if key in scores]


def main_score(keys: Container[str]) -> str:
    """Return the one that ranks models, among the dotted keys of a split's scores; or else ""."""
    return next((key for key in BRIEF if key in keys), "")


def main_keys(rows: Iterable[Iterable[Any]]) -> list[str]:
    """Return the first three of BRIEF that any of the rows has, DAVIS's own, and `MASK_METRICS`."""
    present = {key for row in rows for key in row}
    further = [key for key in (*_OF_DAVIS, *MASK_METRICS) if key in present]
    return [key for key in BRIEF if key in present][:3] + further


def parts_of(scores: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Return the scores of all samples under "", and those of each split or set."""
    # DAVIS's parts hold their mean over the expression sets.
    parts = {name: row.get("mean", row) for name, row in scores.items() if isinstance(row, dict)}
    parts = {name: row for name, row in parts.items() if name not in ("untrained", "sets")}
    return {"": scores} | parts | scores.get("sets", {})


def sole_split(scores: dict[str, Any]) -> str:
    """Return the split that the scores of all samples are of; "" if they are nested by split."""
    return " and ".join(split for split in scores.get(SCORED, ()) if split not in scores)


def main_scores(dataset: str, scores: dict[str, Any]) -> dict[str, Any]:
    """Return what metrics/main/<dataset>.json holds, of the scores of metrics/eval/<dataset>.json.

    DVC's tables show them as main.DATASET.SCORE or main.DATASET.SPLIT.SCORE. No other file has such
    a key, so `dvc exp show` renames no column.
    """
    parts = parts_of({key: value for key, value in scores.items() if key != "sets"})
    keys = main_keys(parts.values())
    rows = {name: {key: row[key] for key in keys if key in row} for name, row in parts.items()}
    whole = rows.pop("") | {key: scores[key] for key in MARKS if key in scores}
    whole |= {SCORED: scores[SCORED]} if scores.get(SCORED) else {}  # a diff shows edited labels
    whole |= {"split": split} if (split := sole_split(scores)) else {}
    return {"main": {dataset: whole | {name: row for name, row in rows.items() if row}}}
