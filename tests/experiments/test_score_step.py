"""`losh score` and a commit's `step.py` may be of different releases, either way round.

The stored requests, answers and files are those of c050ac24, for `SQUARES` and an untrained model.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from experiments.scoring import FOLDER, command, project
from experiments.test_score_rows import SQUARES, run_of, whole
from fixtures.own_folder_fixture import make_squares
from fixtures.repository import ROOT
from report.made_by_hand import put

from losh.experiments.score import commits

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("predicted")]

STORED = json.loads((ROOT / "tests/fixtures/releases/score_step_c050ac24.json").read_bytes())


def scored_with(step, model, monkeypatch):
    """Return J of a commit whose code is `step`, a function from the request to the answer."""

    def answer(words, **_):
        file = Path(words[-1])
        file.write_text(json.dumps(step(json.loads(file.read_bytes()))))
        return 0

    make_squares(FOLDER, *SQUARES)
    project()
    put(Path("src/losh/experiments/score/step.py"), '{"texts": _texts, "masks": _masks}')
    monkeypatch.setattr(commits, "run_with_children", answer)
    return whole(command(run := run_of(model)), "j")[run]


def test_todays_command_asks_as_before_and_scores_the_stored_answer(untrained, monkeypatch):
    def as_stored(asked):
        stored = STORED[asked["step"]]
        for key, value in stored["request"].items():
            if key == "params":
                assert value.keys() <= asked[key].keys()
            else:
                assert Path(asked[key]).is_absolute() if value == "PATH" else asked[key] == value
        for name, text in stored["files"].items():
            put(Path(asked["folder"], name) if "folder" in asked else Path(asked[name]), text)
        return stored["answer"]

    assert scored_with(as_stored, untrained, monkeypatch) == STORED["j"]


def test_todays_step_answers_the_stored_requests(untrained, monkeypatch, tmp_path):
    answers = {}

    def todays(asked):
        stored, file = STORED[asked["step"]]["request"], tmp_path / "step.json"
        file.write_text(json.dumps({k: asked[k] if x == "PATH" else x for k, x in stored.items()}))
        subprocess.run([sys.executable, "-m", "losh.experiments.score.step", file], check=True)
        return answers.setdefault(asked["step"], json.loads(file.read_bytes()))

    assert scored_with(todays, untrained, monkeypatch) > 0
    now, then = answers["masks"], STORED["masks"]["answer"]
    assert answers["texts"] == STORED["texts"]["answer"] and now["failures"] == then["failures"]
    for part, stored in zip(now["parts"], then["parts"], strict=True):
        assert part | {"file": stored["file"]} == part | stored and "file" in part
