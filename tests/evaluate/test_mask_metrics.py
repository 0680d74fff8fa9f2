"""An own metric reaches the scores of frames and of whole videos."""

import json
from dataclasses import fields
from functools import partial

import numpy as np
import pandas as pd
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import tiny_params

import losh
from losh.checks import check
from losh.evaluate.evaluation import evaluate
from losh.evaluate.mask_metrics import MASK_METRICS, measure_mask
from losh.evaluate.metric_names import _TAKEN, YIELDING
from losh.evaluate.protocols import PUBLISHED, AnnotatedFrames
from losh.evaluate.setup import ExpressionRow, Result
from losh.experiments.ablation import results
from losh.experiments.table.layout import HEADINGS


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    file = tmp_path_factory.mktemp("model") / "model.safetensors"
    losh.save_network(losh.build_network(tiny_params()), file)
    return file


def scores_by(protocol, model, data, metrics, **changes):
    index = data / "frames/tiny/index.json"
    index.write_text(json.dumps(json.loads(index.read_text()) | {"protocol": protocol}))
    params = tiny_params(evaluate__pictures=0, **changes)
    return evaluate("tiny", params.evaluate, data, metrics, model)


@pytest.mark.parametrize(
    ("protocol", "column"), [("a2d", "iou"), ("by_split", "iou"), ("youtube_vos", "j")]
)
def test_an_own_iou_equals_ours(protocol, column, model, copied_data, tmp_path, monkeypatch):
    monkeypatch.setitem(MASK_METRICS, "mine", lambda a, b: (a & b).sum() / (a | b).sum())
    monkeypatch.setitem(MASK_METRICS, "area", lambda mask, truth: mask.mean())
    if by_split := protocol == "by_split":
        monkeypatch.setitem(PUBLISHED, protocol := "a2d", AnnotatedFrames(by_split=True))
    all_pixels = {"evaluate__threshold": 1e-30}
    scores = scores_by(protocol, model, copied_data, tmp_path, **all_pixels)
    assert {*scores.get("test", scores)} >= {*MASK_METRICS}
    table = pd.read_csv(copied_data / "evaluate/tiny/expressions.csv")
    assert table["mine"].tolist() == pytest.approx(table[column].tolist(), abs=1e-5)
    main = json.loads((tmp_path / "main/tiny.json").read_text())["main"]["tiny"]
    main = main["test"] if by_split else main
    assert main["mine"] == pytest.approx(table[column].mean(), abs=1e-4) and main["area"] > 0.9


def test_void_pixels_count_in_neither_mask(monkeypatch):
    monkeypatch.setitem(MASK_METRICS, "predicted", lambda mask, truth: mask.sum())
    monkeypatch.setitem(MASK_METRICS, "true", lambda mask, truth: truth.sum())
    mask, truth, void = np.array([[[1, 1, 1, 1]], [[0, 1, 1, 1]], [[0, 0, 0, 1]]], bool)
    measured = measure_mask(mask, truth, void)
    assert (measured["predicted"], measured["true"]) == (3, 2)


@pytest.mark.parametrize(
    ("protocol", "value"), [("a2d", np.nan), ("youtube_vos", np.inf), ("youtube_vos", None)]
)
def test_a_value_that_is_not_finite_is_not_skipped(
    protocol, value, model, copied_data, tmp_path, monkeypatch
):
    monkeypatch.setitem(MASK_METRICS, "mine", lambda mask, truth: value)
    with one_line_error("'mine'", "video a-", "expression", "frame", "empty"):
        scores_by(protocol, model, copied_data, tmp_path / "metrics", evaluate__on_error="skip")
    assert not (tmp_path / "metrics").exists() and not [*copied_data.glob("evaluate/tiny/*")]


def test_a_taken_name_is_refused_by_check_and_by_any_protocol(
    model, copied_data, tmp_path, monkeypatch
):
    score = partial(scores_by, "a2d", model, copied_data, tmp_path)
    monkeypatch.setitem(MASK_METRICS, "f", lambda mask, truth: 0.5)  # of another protocol
    for refusing in (score, partial(check.check_inputs, tiny_params())):
        with one_line_error("'f'", "mask_metrics.py"):
            refusing()
    monkeypatch.delitem(MASK_METRICS, "f")
    monkeypatch.setitem(MASK_METRICS, "mine", lambda mask, truth: 0.5)
    monkeypatch.setattr(AnnotatedFrames, "score", lambda *_: Result({"mine": 1.0}))
    with one_line_error("'mine'"):
        score()


def test_a_name_of_another_protocols_score_is_free(model, copied_data, tmp_path, monkeypatch):
    monkeypatch.setitem(MASK_METRICS, "t_acc", lambda mask, truth: 0.5)
    assert scores_by("a2d", model, copied_data, tmp_path)["t_acc"] == 0.5
    monkeypatch.setitem(MASK_METRICS, "precision_at_60", lambda mask, truth: 0.5)
    with one_line_error("'precision_at_60'"):
        scores_by("a2d", model, copied_data, tmp_path)


def test_the_taken_names_cover_the_tables_and_what_is_added_to_a_protocols_scores(
    model, copied_data, tmp_path, monkeypatch
):
    row = [field.name for field in fields(ExpressionRow)]
    names = {*row[: row.index("found")], *results.COLUMNS, *results.DATA, *HEADINGS.values()}
    names |= {key.partition(".")[0] for key in results.SCORES if "_interval" not in key}
    names -= {"per_expression", "davis_unsupervised"}  # sections of one protocol
    monkeypatch.setattr(AnnotatedFrames, "score", lambda *_: Result({"mean_iou": 1.0}))
    names |= {*scores_by("a2d", model, copied_data, tmp_path)}
    assert "scored_samples" in names and names - _TAKEN == {*MASK_METRICS, *YIELDING}
