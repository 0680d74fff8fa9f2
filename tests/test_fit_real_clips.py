"""The script fit_real_clips.py: its measures, and a run with tiny networks."""

import importlib
import json
import sys

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import make_refer_davis17
from fixtures.small_models import BACKBONE, SIZES
from fixtures.tiny_training import ROOT

from losh.commands.recipe import merge
from losh.core.configuration import check_params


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
    monkeypatch.setattr(script, "check_params", tiny)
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
    assert len(changes) == 4 and all(0 < change < 0.01 for change in changes.values())
    assert shares["transformer"]["consistency"] == 0 < shares["backbone"]["consistency"]
