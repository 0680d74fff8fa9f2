"""The scripts that check LoSh's parts: their measures, and small runs."""

import importlib
import json
import sys

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import make_refer_davis17
from fixtures.real_weights import needing
from fixtures.small_models import BACKBONE, SIZES
from fixtures.tiny_training import ROOT, SHARED

from losh.core.configuration import check_params
from losh.core.recipes import merge


@pytest.fixture
def script(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "scripts/scores")
    return importlib.import_module("fit_real_clips")


def test_masks_that_ignore_the_sentence_do_not_count_as_following_it(script):
    truth = np.array([[[True, False]], [[False, True]]])
    for masks, count in ((truth, 2), (truth[::-1], 0), (truth[[0, 0]], 1), (truth | True, 0)):
        assert script._mask_scores(masks, truth)["follow_the_sentence"] == count


def test_collapsed_features_are_told_from_distinct_ones(script):
    collapsed, distinct = (x.view(1, 4, 2, 2) for x in (torch.ones(4, 4), torch.eye(4)))
    assert list(script._spread(collapsed).values()) == pytest.approx([0, 1], abs=1e-4)
    assert list(script._spread(distinct).values()) == pytest.approx([0.75, 4])


@pytest.mark.integration
def test_a_run_adds_its_entry_to_the_results(script, tmp_path, monkeypatch):
    def tiny(values):
        model = {"backbone": BACKBONE, "text_encoder": "embedded"}
        merge(values, {"model": model, "mttr": SIZES, "flow": {"short_side": 96, "iterations": 1}})
        return check_params(values)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setattr(script.runs, "check_params", tiny)
    monkeypatch.setattr(script, "keep_freed_memory", lambda: None)
    monkeypatch.setattr(script, "OBJECTS", {"camel": (1, 2)})
    monkeypatch.setattr(script, "FRAMES", {1: "train", 4: "test"})
    monkeypatch.setattr(script, "EPOCHS", 1)
    make_refer_davis17(tmp_path / "davis")
    (tmp_path / "fit.json").write_text('{"sgmg": "stays"}')
    options = ["--raft", "embedded", "--steps", "2", "--out", "fit.json"]
    monkeypatch.setattr(sys, "argv", ["", "davis", "mttr", *options])
    script.main()
    results = json.loads((tmp_path / "fit.json").read_text())
    assert results["sgmg"] == "stays" and results["mttr"]["steps"] == 2
    changes, shares = (results["mttr"][key] for key in ("cross_block_change", "gradient_share"))
    assert len(changes) == 4
    assert all(0 < x < 0.01 if "short" in name else 0.3 < x < 0.7 for name, x in changes.items())
    assert shares["transformer"]["consistency"] == 0 < shares["backbone"]["consistency"]
    monkeypatch.setattr(script, "SHORT_ONLY_STEPS", 1)
    sys.argv.append("--short-only")
    script.main()
    entry = json.loads((tmp_path / "fit.json").read_text())["mttr_short_only"]
    assert entry["base"]["samples"] == entry["training_frames_short_stream"]["samples"] == 2
    assert entry["training_frames_without_cross_blocks"]["follow_the_sentence"] < 2


@pytest.mark.slow
@pytest.mark.weekly
def test_the_defaults_long_stream_learns_to_read_the_short_one(script, tmp_path, monkeypatch):
    check = importlib.import_module("check_cross_attention")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")
    clips = script.runs.recipe_params(check.RECIPE).datasets[check.NAME].model_dump()
    clips |= {"train_videos": 24, "test_videos": 20}
    found = check._check({"base": "sgmg"}, check.STEPS, {"datasets": {check.NAME: clips}})
    print(found)
    # With blocks that start at zero, it reaches a third of the ceiling.
    assert found["through_cross_blocks"] > 0.6 * found["ceiling"] > 0.3
    assert found["real_texts"]["before_training"] > found["real_texts"]["base"] - 0.06


@pytest.mark.slow
@pytest.mark.weekly
def test_a_base_learns_left_and_right_with_flips(script, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")
    found = importlib.import_module("check_position")._check("sgmg", 80, trained=40, scored=20)
    assert found["before_training"]["right_object"] < 0.85 < found["trained"]["right_object"]


@pytest.mark.integration
def test_on_real_clips_the_flow_explains_a_quarter_of_the_recipes_loss(
    script, tmp_path, monkeypatch
):
    raft, jhmdb = SHARED / "weights/raft_small_real.safetensors", SHARED / "jhmdb_dev"
    if not (raft.exists() and jhmdb.exists()):
        pytest.skip("JHMDB's clips and RAFT's weights are not in LOSH_SHARED_DIR")
    check, runs = importlib.import_module("check_consistency"), script.runs
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setattr(check, "CLIPS", {script.NAME: ("fit", 6)})
    check._write_clips(jhmdb, runs.DATA / "sources")
    small = {
        "model": {"text_encoder": "embedded"},
        "mttr": SIZES,
        "flow": {"short_side": 160, "iterations": 8},
    }
    params = runs.recipe_params(
        script.RECIPES["mttr"], script.for_a_cpu("mttr", str(raft), 1, 320), small
    )
    runs.prepare_dataset(params, script.NAME)
    with needing(params.model.backbone.name):
        predictor = runs.predictor_of(runs.model_before_training(params), params)
    found = script.measure_features(
        predictor.model, script.load_clips(predictor, script.NAME, True), params
    )
    print(found)
    assert found["consistency"] < 0.75 * found["consistency_with_zero_flow"]
