"""An own metric reaches the scores of frames and of whole videos."""

import json

import numpy as np
import pandas as pd
import pytest
from fixtures.tiny_training import tiny_params

import losh
from losh.evaluate.evaluation import evaluate
from losh.evaluate.mask_metrics import MASK_METRICS, measure_mask
from losh.evaluate.protocols import PUBLISHED, AnnotatedFrames


@pytest.mark.parametrize(
    ("protocol", "column"), [("a2d", "iou"), ("by_split", "iou"), ("youtube_vos", "j")]
)
def test_an_own_iou_equals_ours(protocol, column, copied_data, tmp_path, monkeypatch):
    monkeypatch.setitem(MASK_METRICS, "mine", lambda a, b: (a & b).sum() / (a | b).sum())
    monkeypatch.setitem(MASK_METRICS, "area", lambda mask, truth: mask.mean())
    if by_split := protocol == "by_split":
        monkeypatch.setitem(PUBLISHED, protocol := "a2d", AnnotatedFrames(by_split=True))
    index = copied_data / "frames/tiny/index.json"
    index.write_text(json.dumps(json.loads(index.read_text()) | {"protocol": protocol}))
    params = tiny_params(evaluate__pictures=0, evaluate__threshold=1e-30)  # all pixels
    losh.save_network(losh.build_network(params), file := tmp_path / "model.safetensors")
    evaluate("tiny", params.evaluate, copied_data, tmp_path, file)
    table = pd.read_csv(copied_data / "evaluate/tiny/expressions.csv")
    assert table["mine"].tolist() == pytest.approx(table[column].tolist(), abs=1e-5)
    main = json.loads((tmp_path / "main/tiny.json").read_text())["main"]["tiny"]
    main = main["test"] if by_split else main
    assert main["mine"] == pytest.approx(table[column].mean(), abs=1e-4) and main["area"] > 0.9


def test_void_pixels_count_in_neither_mask(monkeypatch):
    monkeypatch.setitem(MASK_METRICS, "predicted", lambda mask, truth: mask.sum())
    monkeypatch.setitem(MASK_METRICS, "true", lambda mask, truth: truth.sum())
    mask, truth, void = np.array([[[1, 1, 1, 1]], [[0, 1, 1, 1]], [[0, 0, 0, 1]]], bool)
    assert measure_mask(mask, truth, void) == {"predicted": 3, "true": 2}
