"""What the tests of the readers share."""

import shutil
from pathlib import Path

import pytest


@pytest.fixture
def root(whole: Path, tmp_path: Path) -> Path:
    """A copy, to change, of the dataset that a file's tests share."""
    return shutil.copytree(whole, tmp_path / "copy")
