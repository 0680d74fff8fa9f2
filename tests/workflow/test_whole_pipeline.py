"""`dvc repro` from download to metrics, on four datasets at once, by params.yaml alone.

One run serves all tests of this file: MovingShapes is generated, the published datasets are tiny
fixtures in their own layouts; training is on all with sampling weights, every one is scored by its
protocol.
"""

import json
import os
import re
import sys
from pathlib import Path
from unittest.mock import patch

import pandas as pd
import pytest
import yaml
from fixtures.dataset_fixtures import (
    make_a2d,
    make_refer_davis17,
    make_refer_youtube_vos,
)
from fixtures.project_commands import call
from fixtures.tiny_training import TINY_SHAPES, tiny_raw
from project import clone

pytestmark = pytest.mark.integration

DATASETS = ["moving_shapes", "a2d_sentences", "refer_youtube_vos", "refer_davis17"]


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    base = tmp_path_factory.mktemp("pipeline")
    root = clone(base / "clone")
    make_a2d(base / "a2d", train=3, test=2, num_frames=10, short_queries=True)
    make_refer_youtube_vos(base / "ytvos", train=3, valid=2, valid_masks="palette", valid_ids=True)
    make_refer_davis17(base / "davis", train=2, val=2)
    datasets = {
        "moving_shapes": TINY_SHAPES,
        "a2d_sentences": {"kind": "a2d_sentences", "source": str(base / "a2d")},
        "refer_youtube_vos": {"kind": "refer_youtube_vos", "source": str(base / "ytvos")},
        "refer_davis17": {"kind": "refer_davis17", "source": str(base / "davis")},
    }
    raw = tiny_raw(
        datasets,
        train__datasets=DATASETS,
        train__sampling_weights=[1.0, 1.0, 2.0, 1.0],
        train__epochs=2,
        short_text__prefer_published=True,
    )
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    with patch.dict(os.environ, LOSH_WORKERS=""):  # as many as a user gets
        call(root, sys.executable, "-m", "dvc", "repro")
    return root


def metrics(project: Path, name: str) -> dict:
    return json.loads((project / "metrics" / "eval" / f"{name}.json").read_text())


@pytest.mark.parametrize("name", DATASETS[:2])
def test_a2d_protocol_scores(project, name):
    scores = metrics(project, name)
    assert {
        "mean_iou",
        "overall_iou",
        "map_all_queries",
        "map_best_query",
        *(f"precision_at_{k}" for k in range(50, 100, 10)),
    } <= set(scores)
    assert scores["samples"] > 0 and scores["skipped"] == 0
    assert "largest_object" in scores["trivial"]
    table = pd.read_csv(
        project / "data" / "evaluate" / name / "expressions.csv", keep_default_na=False
    )
    assert len(table) == scores["samples"]
    assert table["iou"].astype(float).mean() == pytest.approx(scores["mean_iou"], abs=1e-4)


def test_refer_youtube_vos_gives_a_submission_and_local_scores(project):
    """tests/video_tool/predict/test_predict.py compares each mask of a submission."""
    scores = metrics(project, "refer_youtube_vos")
    assert {"j", "f", "j_and_f"} <= set(scores) and scores["samples"] > 0
    assert (project / "data/evaluate/refer_youtube_vos/submission.zip").is_file()


def test_a_second_repro_runs_the_check_alone(project):
    output = call(project, sys.executable, "-m", "dvc", "repro")
    assert re.findall(r"Running stage '([^']+)'", output) == ["check"]


def test_every_stage_is_deterministic(project, monkeypatch):
    """Forced to run again, the preparing stages give the same bytes: dvc.lock does not change."""
    before = (project / "dvc.lock").read_text()
    stages = (
        "download@moving_shapes",
        "extract_frames@refer_davis17",
        "parse_text@a2d_sentences",
        "evaluate@refer_youtube_vos",
    )
    monkeypatch.setenv("LOSH_REUSE", "0")
    said = call(project, sys.executable, "-m", "dvc", "repro", "-f", "-s", *stages, forked=False)
    assert "reused" not in said
    assert (project / "dvc.lock").read_text() == before


SCORE_IN_TWO_PROCESSES = """
import sys
from functools import partial
from losh.evaluate import evaluation
from losh.core.configuration import load_params
from losh.core.runtime import distributed
from losh.core.runtime.distributed import launch, stop

def score(names):
    distributed.stop = lambda: None  # one process group serves all
    for name in names:
        evaluation.evaluate(name, load_params().evaluate)
    stop()

if __name__ == "__main__":
    launch(partial(score, sys.argv[1:]), 2)
"""


def test_two_processes_score_each_sample_once(project, monkeypatch):
    monkeypatch.setenv("LOSH_DEVICE", "cpu")
    monkeypatch.setenv("PYTHONPATH", str(project / "src"))
    paths = {
        name: (
            project / "metrics" / "eval" / f"{name}.json",
            project / "data" / "evaluate" / name / "expressions.csv",
        )
        for name in DATASETS[1:]
    }
    before = {
        name: (summary.read_bytes(), pd.read_csv(table, keep_default_na=False))
        for name, (summary, table) in paths.items()
    }
    for path in (path for pair in paths.values() for path in pair):
        path.unlink()
    (project / "score.py").write_text(SCORE_IN_TWO_PROCESSES)
    call(project, sys.executable, "score.py", *paths)
    for name, (summary, table) in paths.items():
        assert summary.read_bytes() == before[name][0]
        # Other batches add up in another order: the score's last digit may differ, everything else
        # is the same.
        rows = pd.read_csv(table, keep_default_na=False)
        pd.testing.assert_frame_equal(rows, before[name][1], check_exact=False, rtol=0, atol=2e-6)
