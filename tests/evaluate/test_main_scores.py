"""The manual's short forms of DVC's tables print the main scores, and no others."""

import json
import re
import shlex
import subprocess
from pathlib import Path

import pytest
import yaml
from dvc.cli import main as dvc
from fixtures.repository import ROOT

from losh.core.runtime.files import write_json
from losh.evaluate.main_scores import main_keys, main_score, main_scores

JF = {"j_and_f": 0.5, "j": 0.4, "f": 0.6}
IOU = {"mean_iou": 0.7, "overall_iou": 0.6}
VALID_U, TEST = ({"scored_samples": {split: "9 samples"}} for split in ("valid_u", "test"))
DEFAULT = json.loads((ROOT / "metrics/eval/moving_shapes.json").read_text())


@pytest.mark.parametrize(
    ("scores", "main"),
    [
        (JF | {"sets": {"a": JF}, "untrained": JF}, JF),
        ({"test": IOU | JF, "untrained": {"test": JF}}, {"test": IOU | {"j_and_f": 0.5}}),
        ({"per_expression": {"mean": JF, "first": IOU}}, {"per_expression": JF}),
        (JF | VALID_U, JF | VALID_U | {"split": "valid_u"}),
        ({"test": JF} | TEST, {"test": JF} | TEST),
        ({"samples": 0, "scored_samples": {}}, {}),
    ],
)
def test_each_protocol_has_at_most_three_of_a_split(scores, main):
    assert main_scores("clips", scores) == {"main": {"clips": main}}


def test_the_main_score_comes_first_everywhere():
    assert main_keys([IOU | JF])[0] == main_score(IOU | JF) == "j_and_f"
    assert main_keys([IOU])[0] == main_score(IOU) == "mean_iou"


def test_the_manuals_commands_print_three_scores(tmp_path, monkeypatch, capsys):
    def leave(factor):
        scores = {key: v * factor if isinstance(v, float) else v for key, v in DEFAULT.items()}
        write_json(Path("metrics/eval/a.json"), scores)
        write_json(Path("metrics/main/a.json"), main_scores("a", scores))

    def printed(start, *more):
        manual = (ROOT / "docs/experiments.md").read_text()
        capsys.readouterr()
        assert dvc([*shlex.split(re.search(f"^    dvc ({start} .*)", manual, re.M)[1]), *more]) == 0
        return capsys.readouterr().out.strip().splitlines()

    monkeypatch.chdir(tmp_path)
    ours = yaml.safe_load((ROOT / "dvc.yaml").read_text())["stages"]["evaluate"]["do"]["metrics"]
    stage = {"foreach": {"a": 1}, "do": {"cmd": "false", "metrics": ours}}
    Path("dvc.yaml").write_text(yaml.safe_dump({"stages": {"evaluate": stage}}))
    leave(1)
    subprocess.run(["git", "init", "-q"], check=True)
    dvc(["init", "-q"])
    commit = "git add -A && git -c user.name=t -c user.email=t@example.invalid commit -qm."
    subprocess.run(commit, shell=True, check=True)
    leave(0.5)
    names = [f"main.a.{key}" for key in ("map_all_queries", "mean_iou", "overall_iou")]
    assert [line.split()[1] for line in printed("metrics diff")[1:]] == names
    about = "main.a.scored_samples.test", "main.a.split"
    assert printed("exp show", "--csv")[0].split(",") == ["Experiment", *names, *about]
