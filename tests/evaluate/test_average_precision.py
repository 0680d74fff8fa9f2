"""mAP: against pycocotools used plainly on the masks, and cases worked by hand."""

import contextlib
import io

import numpy as np
import pytest
from pycocotools.coco import COCO
from pycocotools.cocoeval import COCOeval

from losh.core.media.masks import encode_mask
from losh.errors import UserError
from losh.evaluate.average_precision import average_precision, queries_of

Sample = tuple[np.ndarray, list[float], np.ndarray]
"""True mask [H, W], scores of the queries, their masks [N, H, W]."""
NAMES = ("map", "ap50", "ap75")


def scores_of(*samples: Sample) -> dict[str, float]:
    return average_precision(
        [queries_of(encode_mask(t), s, [*map(encode_mask, masks)]) for t, s, masks in samples]
    )


def plainly(samples: list[Sample], best_only: bool) -> list[float]:
    """AP, AP50, AP75 as anybody gets them from pycocotools: true and predicted masks, its defaults,
    `summarize`.
    """
    truths, detections = [], []
    for i, (truth, scores, masks) in enumerate(samples, start=1):
        common = {"image_id": i, "category_id": 1}
        mask = {"segmentation": encode_mask(truth), "area": int(truth.sum())}
        truths.append(common | mask | {"id": i, "iscrowd": 0})
        queries = list(zip(scores, map(encode_mask, masks), strict=True))
        for score, code in [max(queries, key=lambda query: query[0])] if best_only else queries:
            detections.append(common | {"segmentation": code, "score": score})
    with contextlib.redirect_stdout(io.StringIO()):
        coco = COCO()
        height, width = samples[0][0].shape
        images = [{"id": i, "height": height, "width": width} for i in range(1, len(samples) + 1)]
        categories = [{"id": 1, "name": "dummy"}]
        coco.dataset = dict(info={}, images=images, categories=categories, annotations=truths)
        coco.createIndex()
        evaluation = COCOeval(coco, coco.loadRes(detections), iouType="segm")
        evaluation.evaluate()
        evaluation.accumulate()
        evaluation.summarize()
    return evaluation.stats[:3].tolist()


def random_samples(seed: int, rounded: bool) -> list[Sample]:
    """True boxes and noisy copies of them, some of them empty; `rounded` scores are often equal."""
    rng, samples = np.random.default_rng(seed), []
    for i in range(25):
        truth = np.zeros((24, 30), bool)
        if i % 8 != 7:
            y, x = rng.integers(0, 10, 2)
            truth[y : y + rng.integers(4, 14), x : x + rng.integers(4, 18)] = True
        moved = [np.roll(truth, rng.integers(-3, 4, 2), (0, 1)) for _ in range(6)]
        masks = np.stack(moved) ^ (rng.random((6, *truth.shape)) < 0.02)
        masks[rng.random(6) < 0.15] = False
        scores = rng.random(6)
        samples.append((truth, (scores.round(1) if rounded else scores).tolist(), masks))
    return samples


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("rounded", [False, True])
def test_it_is_what_pycocotools_gives_for_the_masks(seed: int, rounded: bool) -> None:
    samples = random_samples(seed, rounded)
    scores = scores_of(*samples)
    for of, best_only in (("all_queries", False), ("best_query", True)):
        found = [scores[f"{name}_{of}"] for name in NAMES]
        assert found == pytest.approx(plainly(samples, best_only), abs=1e-12)
    assert 0.01 < scores["map_all_queries"] < 0.99  # or the comparison says little


def test_scores_that_are_not_finite_are_an_error() -> None:
    with pytest.raises(UserError):
        scores_of((RIGHT, [np.nan], RIGHT[None]))


def bar(length: int) -> np.ndarray:
    """A mask of the first `length` of 100 pixels."""
    return (np.arange(100) < length).reshape(10, 10)


RIGHT, WRONG, EMPTY = bar(50), ~bar(50), bar(0)


@pytest.mark.parametrize(
    ("samples", "all_queries", "best_query"),
    [
        # IoU 0.62: found at 0.5, 0.55 and 0.6, three of the ten thresholds.
        ([(bar(100), [0.3], [bar(62)])], 0.3, 0.3),
        # A wrong query before the right one halves the precision; after it, it costs nothing.
        ([(RIGHT, [0.9, 0.8], [WRONG, RIGHT])], 0.5, 0),
        ([(RIGHT, [0.8, 0.9], [WRONG, RIGHT])], 1, 1),
        # Of equal scores the first query comes first.
        ([(RIGHT, [0.5, 0.5], [RIGHT, WRONG])], 1, 1),
        ([(RIGHT, [0.5, 0.5], [WRONG, RIGHT])], 0.5, 0),
        # Right, the same again (a false positive), right: precision 1 up to recall 1/2, then 2/3.
        # That are 51 and 50 of the 101 recalls.
        (
            [(RIGHT, [0.9, 0.8], [RIGHT, RIGHT]), (RIGHT, [0.7], [RIGHT])],
            (51 + 50 * 2 / 3) / 101,
            1,
        ),
        # An empty mask finds nothing, and an empty truth is not found.
        ([(RIGHT, [0.9], [EMPTY])], 0, 0),
        ([(EMPTY, [0.9], [EMPTY])], 0, 0),
    ],
)
def test_worked_by_hand(samples, all_queries: float, best_query: float) -> None:
    scores = scores_of(*((truth, scores, np.stack(masks)) for truth, scores, masks in samples))
    assert scores["map_all_queries"] == pytest.approx(all_queries)
    assert scores["map_best_query"] == pytest.approx(best_query)
