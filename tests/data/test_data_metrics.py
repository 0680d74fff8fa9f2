"""The metrics of compute_flow and parse_text, on data whose answers are known."""

import json
from pathlib import Path
from types import SimpleNamespace

import cv2
import numpy as np
import pytest
import yaml
from fixtures.dataset_fixtures import write_table
from fixtures.tiny_training import tiny_params, tiny_raw

from losh.commands.upgrade import upgrade
from losh.data.flow import quality
from losh.short_text.parse import COLUMNS, parse_text
from losh.short_text.quality import write_text_metrics


def measured(motion, forward, backward):
    """Measure a noisy texture that moves to the right, with a constant flow at stride 4; in px."""
    rng = np.random.default_rng(0)
    texture = cv2.resize(rng.uniform(20, 235, (8, 20, 3)), (200, 64))

    def frame(_, t):
        moved = np.roll(texture, motion * t, axis=1)[:, 20:180]
        return (moved + rng.normal(0, 1, moved.shape)).astype(np.uint8)

    def flow(_, source, target):
        u = forward if target > source else backward
        return np.stack([np.full((16, 40), x / 4, np.float32) for x in (u, 0)])

    masks = {"1": np.pad(np.ones((24, 120), bool), 20)}
    frames = SimpleNamespace(videos={"v": {"annotated": [1]}}, frame=frame, masks=lambda *_: masks)
    flows = SimpleNamespace(videos={"v": {"pairs": [[0, 1]]}}, flow=flow, has=lambda *_: True)
    found = quality._measure_flow(frames, flows)
    return found, quality.flow_warning("clips", found)


def test_the_true_flow_leaves_only_noise_and_the_border():
    found, warning = measured(4, 4, -4)
    assert found["warp_error_on_objects"] < 1 < 10 < found["zero_flow_error_on_objects"]
    assert found["error_ratio_on_objects"] < found["error_ratio"] < 0.1
    assert found["forward_backward"] == 1 and not warning
    assert measured(4, 0, -4)[0]["forward_backward"] == 0


@pytest.mark.parametrize(("motion", "flow", "warns"), [(4, 0, True), (4, -4, True), (0, 1, False)])
def test_a_useless_flow_gets_a_warning_unless_the_video_is_at_rest(motion, flow, warns):
    found, warning = measured(motion, flow, -flow)
    assert found["error_ratio"] >= 1 and ("flow.short_side" in warning) == warns


def test_the_rule_is_compared_with_published_texts_also_where_these_are_used(tmp_path):
    texts = [("a man is running", "a man"), ("a man is sitting", ""), ("a dog", "")]
    texts.append(("a black cat is jumping", "cat"))
    rows = [("train", "v", i, "", i, *pair) for i, pair in enumerate(texts)]
    (tmp_path / "raw/d").mkdir(parents=True)
    write_table(given := tmp_path / "raw/d/expressions.csv", [COLUMNS, *rows])
    params = tiny_params(short_text__prefer_published=True).short_text
    parse_text(given, tmp_path / "short_text/d.csv", params)
    write_text_metrics("d", params.mode, tmp_path, tmp_path)
    assert json.loads((tmp_path / "d/short_text.json").read_text())["short_text"]["d"] == {
        **{"expressions": 4, "shortened": 0.75, "fits_several_objects": 0.5},
        **{"equal_to_published": 0.5, "word_f1_with_published": 0.75},
    }


def test_an_upgrade_measures_the_stored_data(copied_data, monkeypatch):
    monkeypatch.chdir(copied_data.parent)
    Path("params.yaml").write_text(yaml.safe_dump(tiny_raw({"tiny": {"kind": "a2d_sentences"}})))
    upgrade()
    flow, text = (json.loads(x.read_text()) for x in sorted(Path("metrics/data/tiny").iterdir()))
    assert flow["flow"]["tiny"]["sampled_pairs"] == 5 and text["short_text"]["tiny"]["shortened"]
