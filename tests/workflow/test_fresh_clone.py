"""A clone has dvc.lock, but neither the outputs that it names nor DVC's cache."""

import sys

import pytest
from fixtures.project_commands import call
from project import clone

from losh.experiments.references import references

pytestmark = pytest.mark.integration


def test_an_experiment_of_one_stage_is_saved(tmp_path):
    root = clone(tmp_path / "clone")
    call(root, sys.executable, "-m", "dvc", "exp", "run", "--name", "first", "check")
    assert [saved.name for saved in references(root)] == ["first"]
