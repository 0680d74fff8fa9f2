"""The commands of docs/reference/upgrading.md, as they stand there, with stand-ins for stages."""

import re

import pytest
from fixtures.repository import ROOT
from project import Project

pytestmark = pytest.mark.integration


def test_the_steps_keep_a_finished_training_and_lead_to_a_stopped_one(tmp_path):
    page = (ROOT / "docs/reference/upgrading.md").read_text()
    check, commit = re.findall(r"^ +(dvc repro check|dvc commit .*)$", page, re.MULTILINE)
    assert commit.endswith(" train") and "leave `train` out" in page
    project = Project(tmp_path)
    project.repro()

    def run_after_a_release(keep):
        for script in (tmp_path / "stages").glob("*.py"):
            script.write_text(script.read_text() + "RELEASE = 1\n")
        for command in ("losh upgrade", check, keep):
            project.run(*command.split())
        return project.repro()

    scoring = ["evaluate@moving_shapes", "report"]
    assert run_after_a_release(commit) == scoring
    (tmp_path / "data/model").rename(tmp_path / "away")  # DVC removes it when a training starts
    assert run_after_a_release(commit.removesuffix(" train")) == ["train", *scoring]
