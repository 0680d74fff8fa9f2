"""The walk-through of docs/reference/own_data.md: each command as it stands, at tiny sizes."""

import json
import re

import pytest
import yaml
from fixtures.project_commands import call
from fixtures.repository import WHOLE_PARAMS
from fixtures.tiny_training import ROOT, tiny_raw
from project import clone

PAGE = (ROOT / "docs/reference/own_data.md").read_text(encoding="utf-8")
SIZES = "--frames 8 --height 64 --width 80"


def commands() -> list[str]:
    """The indented lines of the walk-through that are typed, but for the installation."""
    section = PAGE.split("## Walk-through\n")[1].split("\n## ")[0].replace("\\\n", " ")
    lines = re.findall(r"^    ((?:python|losh|dvc|git) .*)$", section, re.MULTILINE)
    assert len(lines) == section.count("\n    python ") + section.count("\n    losh ") + 2
    return lines


@pytest.mark.slow
def test_the_walk_through(tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    monkeypatch.setenv("PYTHONPATH", str(root / "src"))
    shapes = yaml.safe_load(WHOLE_PARAMS.read_text())["datasets"]
    raw = tiny_raw(shapes, train__datasets=["moving_shapes"], train__epochs=1)
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    call(root, "git", "commit", "-qam", "tiny")
    for command in commands():
        sizes = f" {SIZES}" if "make_own_data" in command else ""
        output = call(root, "bash", "-c", command + sizes)
        if command.startswith("losh summary"):
            assert "my_clips: " in output
    scores = json.loads((root / "metrics/eval/my_clips.json").read_text())
    assert scores["samples"] > 0 and {"mean_iou", "overall_iou", "j_and_f"} <= scores.keys()
    assert (root / "tmp/clip_4.mp4").stat().st_size > 1000
    assert list((root / "data/evaluate/my_clips/pictures").glob("*.jpg"))
    assert yaml.safe_load((root / "params.yaml").read_text()) == raw
