"""The recorded control is found however a number of params.yaml is written."""

import json

import pytest
import yaml
from report.made_by_hand import make_root, page_of

from losh.core.dotted import flat
from losh.core.runtime.hashes import fingerprint
from losh.report.control import params_digest, recorded_control

PARAMS = "model: {{base: mttr, short_stream: true}}\ntrain:\n  weight_decay: {}  # or 1e-3\n"
SCORES = {"mean_iou": 0.7, "samples": 2}


def control(settings: str, number: str):
    effects = json.dumps({"d": {"mttr": {"settings": settings, "base": [0.5]}}})
    return recorded_control(effects, PARAMS.format(number), "d", SCORES, {})


@pytest.mark.parametrize("number", ["1e-4", "1.0e-4", "0.0001", "1E-04", "10e-5"])
def test_any_spelling_of_a_number_finds_it(number):
    settings = params_digest(PARAMS.format("1.0e-4"), "mttr")
    assert control(settings, number).rows == {"all sentences": (0.5, 0.7)}
    assert control(settings, "1e-3") is None


@pytest.mark.parametrize("number", ["1e-05", "1.0e-5", "1.5e3", "[1e-4, 2]"])
def test_a_record_of_a_release_that_read_yaml_1_1_is_found(number):
    value = flat(yaml.safe_load(PARAMS.format(number)))["train.weight_decay"]
    settings = fingerprint({"train.weight_decay": value})
    assert control(settings, number) and control(settings, "1e-3") is None


@pytest.mark.parametrize("score", ["mean_iou", "j_and_f"])
def test_the_page_shows_a_control_of_any_score(score, tmp_path, monkeypatch):
    params = make_root(tmp_path, {"folder": {score: 0.7, "samples": 2, "skipped": 0}})
    settings = params_digest((tmp_path / "params.yaml").read_text(), params.model.base)
    record = {"settings": settings, "base": [0.5], "score": score}
    effects = json.dumps({"folder": {params.model.base: record}})
    monkeypatch.setattr("losh.report.page.text_at", lambda *_: effects)
    assert "folder scores <b>0.500</b>" in page_of(tmp_path, params)
