"""The table of LoSh's gain on JHMDB follows from the kept samples, and from the planned runs."""

import runpy
import shutil

import pandas as pd
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import ROOT

from losh.evaluate.bootstrap import read_table

SCRIPT = runpy.run_path(str(ROOT / "scripts/scores/record_jhmdb.py"))
FOLDER = SCRIPT["FOLDER"]


def test_the_runs_are_those_of_the_plan():
    tuning, runs = (pd.read_csv(FOLDER / f"{name}.csv") for name in ("tuning", "runs"))
    assert tuning.groupby("changes")["seed"].agg(list).tolist() == [[0, 1]] * 3
    assert runs.groupby("row")["seed"].agg(list).tolist() == [[11, 12, 13, 14, 15]] * 2
    best = tuning.groupby("changes")["pairs_mean_iou"].mean().idxmax()
    for changes in runs.loc[runs["row"] == "base", "changes"]:
        rates = ([one for one in text.split() if "rate=" in one] for text in (changes, best))
        assert next(rates) == next(rates)


def test_each_runs_scores_are_those_of_its_samples():
    for run in pd.read_csv(FOLDER / "runs.csv").itertuples():
        pairs, clips = (
            read_table(FOLDER / f"samples/{run.row}_{run.seed}_jhmdb_{name}.csv.xz")
            for name in ("pairs", "sentences")
        )
        right = pairs.groupby("expression_set")["right_object"]
        assert right.size().tolist() == [2716, 2716]
        found = [*right.mean(), (clips["intersection"] / clips["union"]).mean()]
        recorded = [run.right_other_action, run.right_same_action, run.mean_iou]
        assert found == pytest.approx(recorded, abs=1e-4)


@pytest.mark.integration
def test_the_command_gives_the_recorded_table():
    recorded = pd.read_csv(FOLDER / "gain.csv")
    pd.testing.assert_frame_equal(SCRIPT["gain"](FOLDER), recorded, atol=2e-4)


def test_a_run_without_its_partner_is_refused(tmp_path):
    shutil.copytree(FOLDER, tmp_path, dirs_exist_ok=True)
    pd.read_csv(FOLDER / "runs.csv")[1:].to_csv(tmp_path / "runs.csv", index=False)
    with one_line_error("not in pairs"):
        SCRIPT["gain"](tmp_path)
