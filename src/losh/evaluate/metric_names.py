"""The names that an own metric may not have, written out so that `check` knows them at once."""

from collections.abc import Collection

from losh.errors import UserError
from losh.evaluate.main_scores import MARKS
from losh.evaluate.mask_metrics import MASK_METRICS

_SCORES = """
    mean_iou overall_iou precision_at_50 precision_at_90 map_all_queries map_best_query j f j_and_f
    right_object stability box_accuracy mean_iou_interval box_accuracy_interval samples skipped
    scored_samples sampled_videos trained_j_and_f kinds sets trivial untrained mean absent_samples
"""
"""Keys of metrics/eval/D.json that any protocol's tables or files have. Each refuses its own."""
_COLUMNS = """
    video expression_set expression_id instance frame frames text short_text score iou intersection
    union kind split box_iou objects first_iou best_iou lowered_to missing_masks sources
    shortened_samples
    base row seed changes weights dataset start state rev training_data
    parameters amounts usual_amounts code edited settings
    mIoU oIoU P@50 P@90 mAP J&F J F right:same right:other
    by group model sentences difference low high against gain gain_low gain_high marks
"""
"""Further columns of expressions.csv, of the ablation's table, `losh compare` and `losh score`."""
YIELDING = ("visible_frames", "visible_iou")
"""Columns of expressions.csv whose names a metric may take; see `column_of`."""
_HEADINGS = ("DAVIS J&F", "DAVIS J", "DAVIS F", "right object", "box accuracy")
_TAKEN = frozenset([*_SCORES.split(), *_COLUMNS.split(), *MARKS, *_HEADINGS])


def column_of(field: str) -> str:
    """Return the column of a row's field: `losh_` is put before a name that a metric has taken."""
    return f"losh_{field}" if field in YIELDING and field in MASK_METRICS else field


def require_free_names(taken: Collection[str] = _TAKEN) -> None:
    """Refuse, by a UserError, a metric that would replace a score or double a column."""
    for name in MASK_METRICS:
        if name in taken:
            raise UserError(
                f"the metric {name!r} of MASK_METRICS has the name of another score or column",
                f"Rename it in src/losh/evaluate/mask_metrics.py, such as to 'own_{name}'",
            )
