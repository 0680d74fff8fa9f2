"""The commands and edits of docs/research.md, as they stand there, on a few clips."""

import json
import re
from pathlib import Path

import pytest
import yaml
from fixtures.repository import default_params
from fixtures.tiny_training import ROOT, changed
from project import clone
from safetensors.numpy import load_file
from test_readme import commands, install, type_in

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


def test_the_page_leads_from_an_idea_to_a_table(tmp_path):
    root = clone(tmp_path / "clone")
    install(root)
    short = {"train.steps_per_epoch": 2, "train.batch_size": 1, "train.validation_fraction": 0}
    raw = changed(yaml.safe_load(default_params()), **short, evaluate__untrained=False)
    raw["datasets"]["moving_shapes"] |= {"train_videos": 1, "test_videos": 2, "num_frames": 8}
    changed(raw, evaluate__pictures=0, train__losses__consistency=0)
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    said = {}
    for section in PAGE.split("\n## "):
        for name, diff in EDIT.findall(section):
            apply_edit(root / name, diff)
        for line in commands(section):
            # `losh report` draws the page once; the stage would draw it in every run.
            target = " evaluate" if line.startswith("dvc exp run") else ""
            said[line] = type_in(root, f"COLUMNS=300 {line}{target}", forked=True)

    training = json.loads((root / "metrics/train.json").read_text())
    assert training["loss"]["uncertainty"] > 0 and "dropped_start" not in training
    assert load_file(root / "data/model/model.safetensors")["base.context.weight"].any()
    table, differences, *_ = said["losh compare"].split("\n\n")
    rows = {line.split()[0]: line for line in table.splitlines()}
    assert "bases/sgmg/network.py, bases/sgmg/parameters.py" in rows["idea"]
    assert "workspace" not in rows, "it would repeat the row idea"
    assert "(given masks)" in rows["theirs"] and ".py" not in rows["theirs"]
    control, theirs = (re.findall(r"\d\.\d{3}", x) for x in (table.splitlines()[2], rows["theirs"]))
    assert theirs == [*control[:4], control[5]] and float(control[0]) > 0.3, (
        "the same scores, and no mAP"
    )
    assert re.search(r"theirs .* mIoU \+0\.000 +\(\+0\.000, \+0\.000\)", differences)
    assert re.search(r"idea .* mIoU \S+ +\(\S+, \S+\)", differences)
    assert any("given_masks" in text for line, text in said.items() if "metrics diff" in line)
    page = (root / "comparison.html").read_text()
    assert "are those of the masks in checkpoints/theirs.zip" in page
    assert "over the same clips" in page and 'alt="theirs"' in page
