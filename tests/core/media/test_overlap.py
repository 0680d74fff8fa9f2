"""The A2D protocol's overlap scores, worked by hand."""

import numpy as np
import pytest

from losh.core.media.masks import areas_of, iou
from losh.core.media.overlap import Overlap, a2d_scores


def test_scores_worked_by_hand() -> None:
    # IoU 1/2, 3/4, 9/10, 0: mean 0.5375; overall (10 + 30 + 9 + 0) / (20 + 40 + 10 + 30)
    assert a2d_scores([(10, 20), (30, 40), (9, 10), (0, 30)]) == pytest.approx(
        {
            "mean_iou": 0.5375,
            "overall_iou": 0.49,
            "precision_at_50": 0.5,
            "precision_at_60": 0.5,
            "precision_at_70": 0.5,
            "precision_at_80": 0.25,
            "precision_at_90": 0.0,
        }
    )
    assert iou(0, 0) == 1


@pytest.mark.parametrize("percent", [50, 60, 70, 80, 90])
@pytest.mark.parametrize("union", [10, 100])
def test_an_iou_of_exactly_the_threshold_is_not_greater(percent: int, union: int) -> None:
    at, key = percent * union // 100, f"precision_at_{percent}"
    assert a2d_scores([(at, union)])[key] == 0
    assert a2d_scores([(at + 1, union)])[key] == 1


def test_processes_merge_to_the_scores_of_one() -> None:
    """However samples are shared out, and where two processes have the same one."""
    masks = np.random.default_rng(0).random((31, 2, 8, 9)) < 0.6
    whole, merged, parts = Overlap(), Overlap(), [Overlap(), Overlap()]
    for i, (prediction, truth) in enumerate(masks):
        assert areas_of(prediction, truth) == (
            (prediction & truth).sum(),
            (prediction | truth).sum(),
        )
        for overlap in (whole, parts[i % 2], *parts[: i == 7]):
            overlap.add(f"s{i}", prediction, truth)
    for part in parts[::-1]:
        merged.merge(part)
    assert merged.scores() == whole.scores()
