"""The commands and edits of docs/research.md, as they stand there, on a few clips."""

import json
import os
import re
import subprocess
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import torch
import yaml
from fixtures import fork_server
from fixtures.commits import git
from fixtures.manual_pages import commands, install, type_in
from fixtures.repository import default_params
from fixtures.tiny_training import ROOT, changed
from project import clone
from safetensors.numpy import load_file
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from losh.train.saved_runs import STATE

pytestmark = pytest.mark.integration

PAGE = (ROOT / "docs/research.md").read_text(encoding="utf-8")
EDIT = re.compile(r"`(src/\S+\.py)`.*?```diff\n(.*?)```", re.DOTALL)


def apply_edit(path: Path, diff: str) -> None:
    text = path.read_text(encoding="utf-8")
    for hunk in re.split(r"^@@.*\n", diff, flags=re.MULTILINE):
        lines = hunk.splitlines(keepends=True)
        old, new = ("".join(x[1:] for x in lines if x[0] != sign) for sign in "+-")
        assert text.count(old) == 1, f"{path.name} no longer has {old}"
        text = text.replace(old, new)
    path.write_text(text, encoding="utf-8")


def mean_iou(root: Path, experiment: str) -> float:
    ref = git(root, "for-each-ref", "--format=%(refname)", f"refs/exps/*/*/{experiment}").strip()
    return json.loads(git(root, "show", f"{ref}:metrics/eval/moving_shapes.json"))["mean_iou"]


@pytest.mark.slow
def test_the_page_leads_from_an_idea_to_a_table(tmp_path):
    root = clone(tmp_path / "clone")
    install(root)
    short = {"train.steps_per_epoch": 2, "train.batch_size": 1, "train.validation_fraction": 0}
    raw = changed(yaml.safe_load(default_params()), **short)
    raw["datasets"]["moving_shapes"] |= {"train_videos": 1, "test_videos": 8, "num_frames": 8}
    changed(raw, evaluate__pictures=0, train__losses__consistency=0)
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    said = {}
    for section in PAGE.split("\n## "):
        for name, diff in EDIT.findall(section):
            apply_edit(root / name, diff)
        for line in commands(section):
            # `losh report` draws the page once; the stage would draw it in every run.
            target = " evaluate" if line.startswith("dvc exp run") else ""
            target = " train" if line.endswith("-n extended") else target
            target = "" if line.endswith(("parse_text", "--run-all")) else target
            said[line] = type_in(root, f"COLUMNS=300 {line}{target}", forked=True)

    training = json.loads((root / "metrics/train.json").read_text())
    assert training["loss"]["uncertainty"] > 0 and "dropped_start" not in training
    assert load_file(root / "data/model/model.safetensors")["base.context.weight"].any()
    table = said["losh compare"].split("\n\n")[0]
    rows = {line.split()[0]: line for line in table.splitlines()}
    assert "bases/sgmg/network.py, bases/sgmg/parameters.py" in rows["idea-0"]
    assert "workspace" not in rows, "it would repeat the row idea"
    assert "(given masks)" in rows["theirs"]
    control, theirs = (
        re.findall(r" (\d\.\d{3})(?! M)", x) for x in (table.splitlines()[3], rows["theirs"])
    )
    assert theirs == [*control[:2], control[3]] and float(control[0]) > 0.3, (
        "the same scores, and no mAP"
    )
    assert re.search(r"theirs +\S+ +\+0\.000 +\[\+0\.000, \+0\.000\]", table)
    assert re.search(r"idea-0 +\S+ +\S+ +\[\S+, \S+\]", table)
    assert "To join the seeds" in said["losh compare"]
    by_seed = [
        [mean_iou(root, f"{row}-{seed}") for seed in range(3)] for row in ("control", "idea")
    ]
    means, deviations = np.mean(by_seed, 1), np.std(by_seed, 1, ddof=1)
    row = r"^(?:Control|With context) & 3 & \S+M & \D+([\d.]+) \\pm ([\d.]+)"
    paper = np.array(re.findall(row, (root / "table.tex").read_text(), re.M), float)
    assert paper == pytest.approx(100 * np.stack([means, deviations], 1), abs=0.051)
    assert len([*root.glob("figures/*.pdf")]) == len([*root.glob("figures/*.png")]) > 0
    diff = type_in(root, "dvc metrics diff idea-0 theirs --targets metrics/main", forked=True)
    assert "given_masks" in diff
    page = (root / "comparison.html").read_text()
    assert "are those of the masks in checkpoints/theirs.zip" in page
    assert "over the same clips" in page and 'alt="both runs on ms_test_0000/0"' in page
    assert any("no scores before training" in x for line, x in said.items() if "-n idea" in line)
    scored = pd.read_csv(root / "table.csv").query("by == 'all'").set_index("model")["mean_iou"]
    assert scored.to_dict() == pytest.approx({"control": means[0], "idea": means[1]}, abs=1e-4)
    assert "with its own code" in next(x for k, x in said.items() if "losh score" in k)
    assert "predict moving_shapes" in said["dvc exp run -n control-0 -S evaluate.write_masks=true"]
    assert "predict moving_shapes" not in said["dvc exp run -n recall"]
    assert " recall " in said["losh compare -A"].splitlines()[1]
    assert "recall" in json.loads((root / "data/evaluate/moving_shapes/intervals.json").read_text())
    assert "train:" not in said["dvc exp run -n recall"].partition("are in order")[2]
    code = "import losh; print(losh.shorten('large red circle not moving', 'action'))"
    assert type_in(root, f'python -c "{code}"', forked=True) == "circle not moving\n"
    assert ",action," in (root / "data/short_text/moving_shapes.csv").read_text()
    assert [*root.glob("scratch/logs/extended-*/events.*")]


STOPPED_AND_WHOLE = """
import sys, torch
from pathlib import Path
from fixtures.launched_training import stopped_at
from fixtures.tiny_training import tiny_params
from losh.train import training
from losh.train.clip_training import ClipTraining

def validate(task, processes, usual=ClipTraining.validate):
    torch.save(task.model.state_dict(), "validated.pt")
    return usual(task, processes)

def train(out, epochs=2):
    params = tiny_params(train__epochs=epochs, train__steps_per_epoch=2, train__batch_size=2,
                         train__warmup_steps=0)
    training.train(params, Path(out), Path(out), Path(sys.argv[1]), Path(out, "scratch"))

ClipTraining.validate = validate
train("whole")
train("longer", 1)
train("longer")
with stopped_at(3):
    train("resumed")
train("resumed")
"""


def test_a_new_loss_averaged_weights_and_tensorboard_survive_a_resume(tiny_data, tmp_path):
    root = clone(tmp_path / "clone")
    edits = EDIT.findall(PAGE.partition("## Other usual changes")[2])
    assert len(edits) == 6
    for name, diff in edits:
        apply_edit(root / name, diff)
    variables = os.environ | {"PYTHONPATH": f"{root / 'src'}:{ROOT / 'tests'}"}
    command = [fork_server.python(), "-c", STOPPED_AND_WHOLE, tiny_data]
    said = subprocess.check_output(command, cwd=tmp_path, env=variables, text=True)
    assert "continues the training" in said and "warning" not in said

    whole, resumed = (tmp_path / run / "last.safetensors" for run in ("whole", "resumed"))
    assert whole.read_bytes() == resumed.read_bytes()
    assert whole.read_bytes() == (tmp_path / "longer/last.safetensors").read_bytes()
    (state,) = map(torch.load, tmp_path.glob(f"resumed/scratch/train/*/{STATE}"))
    name = "base.reference_head.weight"
    exported, validated = load_file(resumed)[name], torch.load(tmp_path / "validated.pt")[name]
    assert (exported == state["saved_too"]["average"][f"module.{name}"].numpy()).all()
    assert (exported == validated.numpy()).all()
    assert (exported != state["model"][name].detach().numpy()).any()
    (logs,) = tmp_path.glob("resumed/scratch/logs/*")
    events = EventAccumulator(str(logs)).Reload()
    assert [one.step for one in events.Scalars("loss/alignment_short")] == [1, 2, 3, 4]
    assert [one.step for one in events.Scalars("validation/mean_iou")] == [2, 4]
