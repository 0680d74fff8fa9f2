"""The walk-through of docs/reference/own_data.md: up to the training, which is test_your_data's."""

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


@pytest.mark.integration
def test_the_walk_through_prepares_its_folder(tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    monkeypatch.setenv("PYTHONPATH", str(root / "src"))
    shapes = yaml.safe_load(WHOLE_PARAMS.read_text())["datasets"]
    raw = tiny_raw(shapes, train__datasets=["moving_shapes"], train__epochs=1)
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    call(root, "git", "commit", "-qam", "tiny")
    write, check, run, _, predict, restore = commands()
    for command in (f"{write} {SIZES}", check, f"{run} download@my_clips", restore):
        call(root, "bash", "-c", command)
    assert "clip_4" in (root / "data/raw/my_clips/expressions.csv").read_text()
    assert (root / predict.split()[2]).is_file()
    assert yaml.safe_load((root / "params.yaml").read_text()) == raw
