"""`losh ablation show` on a user's own dataset: its sets of sentences, and nothing of ours."""

import json
import re
import shutil
from pathlib import Path

import pandas as pd
import pytest
import yaml
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import git
from fixtures.tiny_training import shipped
from PIL import Image

from losh.core.configuration import check_params
from losh.core.dotted import flat
from losh.experiments.ablation.results import read_table
from losh.experiments.ablation.rows import SEED, plan
from losh.experiments.ablation.show import show
from losh.experiments.ablation.tables import markdown
from losh.experiments.model_file import experiment_model
from losh.experiments.runs import Experiment
from losh.train.short_texts import SHORTENED

RAW = shipped(datasets={"mine": {"kind": "folder"}}, train__datasets=["mine"])
GAINS = {"looks": 0.2, "a|$_$": -0.1}
"""Of the row `all`, in each set."""


def samples(rev, _):
    gain = "all" in rev
    lines = [
        {"video": video, "expression_set": name, "expression_id": name, "frame": "0", "union": 100}
        | {"intersection": 50 + 100 * x * gain, "right_object": 0.5 + x * gain / 2}
        for video in "abc"
        for name, x in GAINS.items()
    ]
    return pd.DataFrame(lines) if rev else None


@pytest.fixture
def shown(tmp_path, monkeypatch, capsys):
    """Return a function that shows three seeds of two rows, beside our shipped records."""
    (tmp_path / "metrics").mkdir()
    for name in ("metrics/default_ablation.csv", "metrics/losh_effect.json"):
        (tmp_path / name).write_text(git("show", f":./{name}"))
    (tmp_path / "params.yaml").write_text(yaml.safe_dump(RAW))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("losh.experiments.ablation.show.read_samples", samples)

    def shown(shortened=0.5, is_here=True, dataset="mine", rows=("base", "all")):
        runs = [Experiment("main", "success", "main", flat(RAW), {})]
        for name, row in plan(check_params(RAW), [0, 1, 2], [], wanted=[*rows]).items():
            gain = ("all" in name) * (1 + (row[SEED] - 1) / 100)
            scores = {"mean_iou": 0.5 + 0.05 * gain}
            for key, x in GAINS.items():
                scores[f"sets.{key}.mean_iou"] = 0.5 + x * gain
                scores[f"sets.{key}.right_object"] = 0.5 + x * gain / 2
            about = name, "success", "main", flat(RAW) | row, {dataset: scores}, name, "0123456"
            runs.append(Experiment(*about, training={SHORTENED: shortened} if gain else {}))
        found = runs if is_here else []
        monkeypatch.setattr("losh.experiments.ablation.show.read_experiments", lambda **_: found)
        show()
        return capsys.readouterr().out

    return shown


@pytest.mark.usefixtures("two_clips_suffice")
def test_each_set_has_both_scores_with_both_tests(shown):
    shown()
    said = re.sub(" +", " ", Path("metrics/ablation.md").read_text())
    assert (
        "| looks | 0.700 | **+0.200** (+0.200, +0.200, p 0.000) "
        "| 0.600 | **+0.100** (+0.100, +0.100, p 0.000) |"
    ) in said
    assert (
        r"| a\|\$\_\$ | 0.400 | **-0.100** (-0.100, -0.100, p 0.000) | 0.450 | **-0.050** " in said
    )
    assert Image.open("metrics/ablation.png").height > 400  # the sets' differences are drawn too
    stored = markdown(read_table(Path("metrics/ablation.csv")), "mean_iou", samples)
    assert "| looks | 0.700 | **+0.200**" in re.sub(" +", " ", stored)


@pytest.mark.parametrize("began_with_ours", [False, True])
def test_the_shipped_runs_stay_out_of_a_users_table(shown, began_with_ours):
    Path("params.yaml").write_text(yaml.safe_dump(RAW | {"datasets": {"moving_shapes": {}}}))
    effect, ours = (
        Path("metrics/losh_effect.json").read_text(),
        Path("metrics/default_ablation.csv"),
    )
    if began_with_ours:
        shutil.copy(ours, "metrics/ablation.csv")
    with one_line_error("no experiment"):
        shown(is_here=False)
    said = shown(dataset="moving_shapes", rows=["all"])
    assert "0.550" in said and "0.610" not in said and "left out" not in said
    assert re.findall(r"\$(\d\d\.\d) ", Path("metrics/ablation.tex").read_text())[0] == "55.0"
    assert "61.0" not in Path("metrics/ablation.tex").read_text()
    lines = len(pd.read_csv("metrics/ablation.csv"))
    assert lines == 3 + began_with_ours * len(pd.read_csv(ours))
    assert Path("metrics/losh_effect.json").read_text() == effect


def test_other_datasets_are_counted_and_their_records_stay(shown):
    Path("metrics/default_ablation.csv").rename("metrics/ablation.csv")
    ours = pd.read_csv("metrics/ablation.csv").drop(columns="amounts")  # these become JSON
    effect = json.loads(Path("metrics/losh_effect.json").read_text())
    said = shown()
    assert said.count("moving_shapes") == 1 and f"lacks moving_shapes: {len(ours)} lines" in said
    assert "moving_shapes" not in Path("metrics/ablation.md").read_text()
    after = json.loads(Path("metrics/losh_effect.json").read_text())
    assert after.pop("mine") and after == effect
    lines = pd.read_csv("metrics/ablation.csv").query("dataset != 'mine'")
    pd.testing.assert_frame_equal(lines[ours.columns].reset_index(drop=True), ours)


def test_a_dataset_without_runs_gets_no_table_of_another(shown):
    Path("metrics/default_ablation.csv").rename("metrics/ablation.csv")
    said = shown(is_here=False)
    assert "have no run" in said and "---" not in said


@pytest.mark.parametrize("shortened", [0.01, 0.5])
def test_a_note_says_if_short_texts_changed_next_to_nothing(shown, shortened):
    for said in (shown(shortened), shown(is_here=False)):
        assert ("(all): short texts change only 1.0%" in said) == (shortened < 0.05)


@pytest.mark.integration
def test_the_printed_command_names_the_best_rows_model(lab, monkeypatch):
    workflow = yaml.safe_load((file := lab.root / "dvc.yaml").read_text())
    write = "mkdir -p data/model && echo ${model.short_stream} > data/model/model.safetensors"
    workflow["stages"]["train"] = {"cmd": write, "params": ["model"], "outs": ["data/model"]}
    file.write_text(yaml.safe_dump(workflow))
    lab.now("--rows base short")
    (name,) = re.findall(r"`losh predict VIDEO SENTENCE --model ([\w-]+)", lab.show()[0])
    monkeypatch.chdir(lab.root)
    assert name == "ablation-sgmg-short-0" and experiment_model(name).read_text() == "true\n"
    assert not Path("data").exists()
