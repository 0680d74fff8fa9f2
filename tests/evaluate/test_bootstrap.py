"""The bootstrap over clips: intervals worked by hand, of every score that is a ratio of sums over
samples, and of no other.
"""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from losh.evaluate import bootstrap
from losh.evaluate.bootstrap import (
    DRAWS,
    SEED,
    drawn_sums,
    paired_intervals,
    percentile_interval,
    read_table,
    score_intervals,
)
from losh.evaluate.result_files import write_rows
from losh.evaluate.setup import ExpressionRow

A2D = ["mean_iou", "overall_iou", *(f"precision_at_{k}" for k in (50, 60, 70, 80, 90))]
BLANK = ExpressionRow("v", "", "0", "0", None, 1, "a", "a", 0.5)


def test_means_are_those_of_whole_clips():
    """Two clips drawn of a (0.2, 0.4, 0.6) and b (0.9): aa 0.4, ab and ba 2.1 / 4, bb 0.9."""
    above, below = drawn_sums(np.array([[1.2, 3], [0.9, 1]])).T
    values, counts = np.unique((above / below).round(9), return_counts=True)
    assert values.tolist() == [0.4, 0.525, 0.9]
    assert counts / DRAWS == pytest.approx([0.25, 0.5, 0.25], abs=0.03)
    assert percentile_interval(np.arange(1001) / 1000) == pytest.approx((0.025, 0.975))


def test_eight_videos_tell_equal_models_apart_in_about_one_of_twenty_tests():
    gains = np.random.default_rng(0).normal(size=(8, 1000))
    means = drawn_sums(gains).T / 8
    for count, (least, most) in {8: (0.04, 0.08), None: (0.09, 0.15)}.items():
        low, high = np.transpose([percentile_interval(one, count) for one in means])
        assert least < np.mean((low > 0) | (high < 0)) < most


def test_intervals_of_pairs_allow_for_the_recordings_that_they_share(tmp_path):
    """Each of 16 recordings is easy or hard, and every two of them form a pair."""
    rng, covered = np.random.default_rng(0), {True: 0, False: 0}
    for _ in range(10):
        is_easy = rng.random(16) < 0.5
        rows = [
            replace(BLANK, video=f"{a}_{b}", sources=f"{a} {b}", right_object=bool(is_easy[one]))
            for a in range(16)
            for b in range(a)
            for one in (a, b)
        ]
        write_rows(tmp_path / "pairs.csv", rows)
        table = read_table(tmp_path / "pairs.csv")
        for by_source, part in ((True, table), (False, table.drop(columns="sources"))):
            low, high = score_intervals(part, ["right_object"])["right_object"]
            covered[by_source] += low <= 0.5 <= high
    assert covered[True] >= 9 and covered[False] <= 6


def frames(count: int, clips: int) -> list[ExpressionRow]:
    """Samples of one frame each, several of a clip."""
    rng = np.random.default_rng(3)
    rows = []
    for i in range(count):
        union = int(rng.integers(1, 500))
        inside = int(rng.integers(0, union + 1))
        row = replace(BLANK, video=f"v{rng.integers(clips)}", expression_id=str(i))
        rows.append(replace(row, iou=inside / union, intersection=inside, union=union))
    return rows


def videos(count: int, clips: int, name: str = "") -> list[ExpressionRow]:
    """Whole videos with J and F."""
    rng = np.random.default_rng(len(name))
    rows = []
    for i in range(count):
        j, f = rng.random(2)
        row = replace(BLANK, video=f"v{i % clips}", expression_id=f"{i}", expression_set=name)
        rows.append(replace(row, j=j, f=f, j_and_f=(j + f) / 2))
    return rows


@pytest.fixture
def table_of(tmp_path: Path):
    def table(rows: list[ExpressionRow]) -> pd.DataFrame:
        write_rows(tmp_path / "expressions.csv", rows)
        return read_table(tmp_path / "expressions.csv")

    return table


def means(rows: list[ExpressionRow], values: list[float]) -> np.ndarray:
    """Of each drawn test set, written out anew: all clips of all draws at once."""
    names, clip = np.unique([row.video for row in rows], return_inverse=True)
    sums, counts = (np.bincount(clip, weights) for weights in (values, None))
    drawn = np.random.default_rng(SEED).integers(len(names), size=(DRAWS, len(names)))
    return sums[drawn].sum(axis=1) / counts[drawn].sum(axis=1)


def bounds(drawn: np.ndarray, clips: int = 12) -> object:
    return pytest.approx(percentile_interval(drawn, clips), abs=1e-6)  # the table has six digits


@pytest.mark.parametrize("at_once", [2_000_000, 37])
def test_scores_of_frames(at_once, table_of, monkeypatch):
    """Draw by draw the same clips, in whatever steps."""
    monkeypatch.setattr(bootstrap, "DRAWN_AT_ONCE", at_once)
    rows = frames(60, 12)
    intervals = score_intervals(table_of(rows), [*A2D, "map_best_query", "j", "samples"])
    assert set(intervals) == set(A2D)  # AP ranks all samples together; J and "samples" are no ratio
    assert intervals["mean_iou"] == bounds(means(rows, [row.iou for row in rows]))
    inside, union = (
        means(rows, [getattr(row, name) for row in rows]) for name in ("intersection", "union")
    )
    assert intervals["overall_iou"] == bounds(inside / union)
    for percent in (50, 60, 70, 80, 90):
        above = [float(row.iou > percent / 100) for row in rows]
        assert intervals[f"precision_at_{percent}"] == bounds(means(rows, above))


@pytest.mark.usefixtures("two_clips_suffice")
def test_davis_has_them_by_expression_and_none_under_the_best_assignment(table_of):
    sets = {"annot1": videos(15, 4, "annot1"), "annot2_full": videos(9, 4, "annot2_full")}
    keys = [
        f"{of}.{name}.j"
        for of in ("davis_unsupervised", "per_expression")
        for name in (*sets, "mean")
    ]
    intervals = score_intervals(table_of([row for rows in sets.values() for row in rows]), keys)
    assert set(intervals) == set(keys[3:])
    drawn = [means(rows, [row.j for row in rows]) for rows in sets.values()]
    assert intervals["per_expression.annot1.j"] == bounds(drawn[0], 4)
    # The mean of the sets' means, of the same clips: not the mean over all expressions.
    assert intervals["per_expression.mean.j"] == bounds((drawn[0] + drawn[1]) / 2, 4)


def test_kinds_and_splits_are_parts_of_the_samples(table_of):
    """Clips that a part lacks are not drawn for it, and one clip says nothing about others."""
    rows = [
        replace(row, kind="plain" if i % 2 else "motion", split="val" if i < 40 else "testA")
        for i, row in enumerate(frames(60, 12))
    ]
    single = replace(rows[0], expression_id="60", kind="misleading", split="testB")
    parts = {
        "kinds.looks.mean_iou": [row for row in [*rows, single] if row.kind != "motion"],
        "kinds.motion.mean_iou": [row for row in rows if row.kind == "motion"],
        "val.mean_iou": [row for row in rows if row.split == "val"],
    }
    keys = [*parts, "testB.mean_iou", "kinds.misleading.mean_iou"]
    intervals = score_intervals(table_of([*rows, single]), keys)
    assert intervals == {
        key: bounds(means(part, [row.iou for row in part]), len({row.video for row in part}))
        for key, part in parts.items()
    }


@pytest.mark.usefixtures("two_clips_suffice")
def test_differences_are_paired_clip_by_clip(table_of):
    """A constant gain has an interval of no width, however far apart the clips are."""
    rows = videos(12, 4)
    better = table_of([replace(row, j=row.j + 0.01, f=row.j) for row in rows])
    table = table_of(rows)
    intervals = paired_intervals(better, table, ["j", "f", "mean_iou"])
    assert set(intervals) == {"j", "f"}
    assert intervals["j"] == pytest.approx((0.01, 0.01), abs=1e-6)
    gains = [row.j - row.f for row in rows]
    assert intervals["f"] == pytest.approx(percentile_interval(means(rows, gains), 4), abs=1e-5)
    assert paired_intervals(better, table_of(rows[1:]), ["j"]) == {}
    assert paired_intervals(better, table.drop(columns="frame"), ["j"]) == {}


@pytest.mark.parametrize(("clips", "recordings"), [(7, None), (8, None), (16, 7), (16, 8)])
def test_a_handful_of_clips_or_recordings_gives_no_interval(clips, recordings, table_of):
    rows = frames(99, clips)
    names = sorted({row.video for row in rows})
    if recordings:
        rows = [replace(x, sources=str(names.index(x.video) % recordings)) for x in rows]
    table, is_enough = table_of(rows), (recordings or clips) == 8
    assert bool(score_intervals(table, ["mean_iou"])) == is_enough
    assert bool(paired_intervals(table, table, ["mean_iou"])) == is_enough
