"""A start is scored at the training's window; a model that is only scored needs its own."""

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import tiny_params

from losh.checks.check import check_inputs
from losh.evaluate.evaluation import evaluate
from losh.networks.losh.checkpoint import load_model, save_model
from losh.networks.losh.header import FINE_TUNED


def saved(untrained, path, **changes):
    network, config = load_model(untrained)
    save_model(path, network, config | changes)
    return path


def test_a_start_of_another_window_is_scored_at_the_new_one(copied_data, untrained, tmp_path):
    start = saved(untrained, tmp_path / "start.safetensors", window=10)
    tuned = saved(untrained, tmp_path / "tuned.safetensors", **{FINE_TUNED: True})
    params = tiny_params(evaluate__untrained=True, evaluate__pictures=0).evaluate
    scores = evaluate("tiny", params, copied_data, tmp_path, tuned, start=start, scratch=tmp_path)
    assert scores["untrained"]["mean_iou"] == scores["mean_iou"]
    with one_line_error("frames.window", "10"):
        evaluate("tiny", params, copied_data, tmp_path, start, scratch=tmp_path)


@pytest.mark.parametrize(("origin", "word"), [({}, "trained"), ({"imported": {}}, "--window 4")])
def test_check_stops_at_a_real_mismatch(origin, word, untrained, tmp_path):
    file = saved(untrained, tmp_path / "model.safetensors", window=10, **origin)
    with one_line_error("frames.window", "10", word):
        check_inputs(tiny_params(train__epochs=0, train__start_from=str(file)), tmp_path / "out")
    assert not (tmp_path / "out").exists()
