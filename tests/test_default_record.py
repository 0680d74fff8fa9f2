"""A part of metrics/default.json follows from its runs, is said to be kept, or is refused."""

import json
import runpy

import pandas as pd
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import ROOT

from losh.experiments.runs import Experiment

SCRIPT = runpy.run_path(str(ROOT / "scripts/scores/record_default.py"))
BEFORE = {
    "other_clips": {
        "seeds": [201, 202],
        "long": {"sentences": 2, "base": [0.5, 0.5], "losh": [0.9, 0.9]},
    },
    "rows": {"short": {"mean_iou": "as recorded"}},
}
TUNING = [(5e-4, 2, 0, 0.6), (5e-4, 2, 1, 0.8), (5e-5, 2, 0, 0.7), (5e-5, 2, 1, 0.75)]
"""Rate, epochs, seed and mean IoU. The best single run is not of the best rate."""
OTHER = [(5e-5, 3, 202, 0.8), (5e-5, 3, 201, 0.6)]


@pytest.fixture
def record(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (path := tmp_path / "metrics/default.json").parent.mkdir()
    path.write_text(json.dumps(BEFORE))

    def samples(run):
        texts = {"text": ["a box going up", "A box"], "short_text": "a box"}
        names = {"video": str(run.seed), "expression_id": ["0", "1"], "seed": run.seed}
        return pd.DataFrame(texts | names | {"iou": [run.mean_iou, 0.0]})

    def run(runs, row="augmentation"):
        table = pd.DataFrame(runs, columns=["rate", "epochs", "seed", "mean_iou"])
        table = table.assign(row=row, dataset="moving_shapes", rev=table.index)
        changes = [f"datasets.moving_shapes.seed={x}" if x > 200 else "" for x in table.seed]
        table["changes"] = pd.Series(changes, dtype=str)
        table.loc[table.epochs != 2, "changes"] += " sgmg.epochs=" + table.epochs.astype(str)
        experiments = [
            Experiment("", "", "", {"train.learning_rate": x[0], "sgmg.epochs": x[1]}, {}, rev=rev)
            for rev, x in enumerate(runs)
        ]
        for name, stub in {
            "read_experiments": lambda **_: experiments,
            "runs_of": lambda _: table,
            "newest": lambda same: same,
            "_samples": samples,
        }.items():
            monkeypatch.setitem(SCRIPT["main"].__globals__, name, stub)
        SCRIPT["main"]()
        return json.loads(path.read_text())

    return run


def test_long_sentences_are_compared_and_the_other_parts_stay(record, capsys):
    written = record(TUNING + OTHER)
    augmentation = written.pop("augmentation")
    assert written == BEFORE
    said = capsys.readouterr().out
    assert all(f"{part}: kept" in said for part in BEFORE) and "augmentation: written" in said
    assert augmentation["rates"] == {"0.0005": [0.6, 0.8], "5e-05": [0.7, 0.75]}
    assert augmentation["long"]["3"]["mean_iou"] == [0.6, 0.8]
    margin = 12.7062 * 0.1  # Student's t with one degree of freedom, times the standard error
    for row, gain in {"base": 0.2, "losh": -0.2}.items():
        expected = {"difference": gain, "low": gain - margin, "high": gain + margin}
        assert augmentation["long"]["3"]["minus"][row] == pytest.approx(expected, abs=1e-4)


def test_a_base_that_trained_longer_does_not_replace_the_tuned_base(record):
    written = record(OTHER, "base")
    assert written.pop("base_by_epochs")["3"]["mean_iou"] == [0.6, 0.8]
    assert written == BEFORE


@pytest.mark.parametrize(
    ("runs", "words"),
    [
        (TUNING[1:] + OTHER, "lack seeds"),
        (TUNING + [(5e-4, *run[1:]) for run in OTHER], "best at the rate 5e-05"),
        (TUNING + OTHER[1:], "other clips than LoSh"),
    ],
)
def test_runs_that_are_not_comparable_are_refused(record, runs, words):
    with one_line_error(words):
        record(runs)


@pytest.mark.parametrize(
    ("runs", "row", "words"),
    [
        ([], "all", "has no runs"),
        (TUNING, "base", "has no runs"),
        ([(5e-4, 2, *run[2:]) for run in OTHER], "all", "not in pairs"),
    ],
)
def test_the_old_record_is_not_passed_off_as_new(record, runs, row, words):
    with one_line_error(words):
        record(runs, row)
