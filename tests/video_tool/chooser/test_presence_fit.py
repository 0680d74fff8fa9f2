"""scripts/weights/fit_presence.py, and the weights that it has given the presence classifier."""

import runpy
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import ROOT
from PIL import Image
from scipy.special import expit

import losh
from losh.video_tool.chooser.presence import WEIGHTS

SCRIPT = SimpleNamespace(**runpy.run_path(str(ROOT / "scripts/weights/fit_presence.py")))
ROWS = pd.read_csv(SCRIPT.CASES)


def test_the_shipped_weights_are_those_that_it_fits():
    assert SCRIPT.fit(*SCRIPT.tables(ROWS)) == pytest.approx(WEIGHTS, abs=0.006)


def test_no_scored_case_is_fitted_on():
    scored = pd.read_csv(ROOT / "metrics/real_video/losh_sam2_presence.csv")
    pictures = ROWS["picture"].str.extract(r"(\w+/[\w-]+)")[0].str.replace("/", " ")
    assert {*pictures} & {*scored["picture"].str.lower()}
    fitted = {*zip(pictures, ROWS["sentence"], strict=True)}
    assert fitted.isdisjoint(zip(scored["picture"].str.lower(), scored["sentence"], strict=True))


def test_without_the_prior_it_finds_the_weights_of_other_networks():
    rng, true = np.random.default_rng(0), np.array([1, 0.7, -1, 3, 1.5])
    features = np.insert(rng.normal(size=(1500, 2, 4)), 0, 1, axis=2)
    present = rng.random(1500) < expit((features @ true).max(1))
    lenient = true + np.eye(5)[0] * np.log(SCRIPT.MISS_COST)
    assert SCRIPT.fit(features, present, prior_cases=0) == pytest.approx(lenient, abs=0.5)


def test_it_measures_the_candidates_that_could_be_the_best(tmp_path, monkeypatch):
    evidence = [(0.1, 1, 0, -1), (0.05, 1, 0, -2), (0, 1, 0, 0.5)]
    cues = [dict(zip(SCRIPT.EVIDENCE, one, strict=True)) for one in evidence] + [{}]
    rankings = [[SimpleNamespace(cues=one) for one in cues], []]
    model = SimpleNamespace(candidates=lambda *_: [SimpleNamespace(options=x) for x in rankings])
    monkeypatch.setattr(losh, "load", lambda _: model)
    Image.new("RGB", (8, 8)).save(tmp_path / "a.png")
    cases = pd.DataFrame([("a.png", "the rope", 1), ("a.png", "the owl", 0)], columns=SCRIPT.CASE)
    rows = SCRIPT.measure(cases, tmp_path)
    assert rows["sentence"].tolist() == ["the rope", "the rope", "the owl"]
    assert rows["text_match"].dropna().tolist() == [0.5, -1]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("picture,sentence\na,b\n", "no column present"),
        ("picture,sentence,present\na,b,1", "absent"),
    ],
)
def test_cases_that_cannot_be_fitted_get_one_line(tmp_path, text, cause):
    (tmp_path / "cases.csv").write_text(text)
    with one_line_error(cause):
        SCRIPT.read_cases(tmp_path / "cases.csv", SCRIPT.CASE)
