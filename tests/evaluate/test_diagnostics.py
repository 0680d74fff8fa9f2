"""The right object and stability over time, against values worked out on paper."""

import numpy as np
import pandas as pd
import pytest
from fixtures.tiny_training import tiny_params

from losh.core.media.masks import encode_mask
from losh.evaluate.bootstrap import paired_intervals, read_table
from losh.evaluate.diagnostics import diagnostic_scores, is_right_object, with_stability
from losh.evaluate.evaluation import evaluate
from losh.evaluate.result_files import write_rows
from losh.evaluate.setup import ExpressionRow


def span(start, end):
    return encode_mask(((start <= np.arange(20)) & (np.arange(20) < end))[None])


def row(video, frame, iou, right=None, name=""):
    return ExpressionRow(video, name, "0", "1", frame, 1, "a", "a", 1.0, iou, right_object=right)


@pytest.mark.parametrize(
    ("mask", "right"),
    [
        (span(2, 3), True),
        (span(2, 7), True),  # more pixels of the large neighbour, but a lower IoU with it
        (span(3, 12), False),
        (span(1, 3), False),  # a tie
        (span(0, 0), False),
    ],
)
def test_the_right_object_has_the_highest_iou(mask, right):
    truths = {"0": span(0, 2), "1": span(2, 4), "2": span(4, 20)}
    assert is_right_object(mask, truths, "1") is right


def test_one_visible_instance_is_no_choice():
    assert is_right_object(span(0, 2), {"1": span(0, 2), "2": span(0, 0)}, "1") is None


def test_stability_follows_the_frames_in_time():
    rows = [row("a", 9, 0.1), row("a", 10, 0.5), row("b", 1, 0.3), row("a", 2, 0.9)]
    rows = with_stability(rows)
    assert [one.stability for one in rows] == pytest.approx([0.4, 0.4, None, 0.4])
    assert diagnostic_scores(rows) == pytest.approx({"stability": 0.4})


@pytest.mark.usefixtures("two_clips_suffice")
def test_paired_intervals_by_set_and_against_an_older_table(tmp_path):
    tables = []
    for right in (True, False):
        rows = [row(video, 0, 0.5, right, "same") for video in "abc"]
        write_rows(tmp_path / "t.csv", rows + [row(video, 0, 0.5, True, "other") for video in "de"])
        tables.append(read_table(tmp_path / "t.csv"))
    expected = {"sets.same.right_object": (1, 1), "sets.other.right_object": (0, 0)}
    assert paired_intervals(*tables, expected) == expected
    older = tables[1].drop(columns=["right_object", "stability"]).to_csv().encode()
    assert paired_intervals(tables[0], read_table(older), expected) == {}


def test_the_stage_writes_columns_and_scores_by_set(copied_data, untrained):
    path = copied_data / "short_text" / "tiny.csv"
    texts = pd.read_csv(path, dtype=str, keep_default_na=False)
    path.unlink()
    texts.assign(expression_set=np.resize(["even", "odd"], len(texts))).to_csv(path, index=False)
    params = tiny_params(evaluate__pictures=0).evaluate
    scores = evaluate("tiny", params, copied_data, copied_data / "metrics", untrained)
    table = read_table(copied_data / "evaluate" / "tiny" / "expressions.csv")
    odd = table[table["expression_set"] == "odd"]
    assert scores["sets"]["odd"]["samples"] == len(odd)
    for part, rows in ((scores, table), (scores["sets"]["odd"], odd)):
        found = [part[key] for key in ("mean_iou", "right_object", "stability")]
        means = rows[["iou", "right_object", "stability"]].mean().tolist()
        assert found == pytest.approx(means, abs=1e-4)
