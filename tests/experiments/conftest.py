import shutil
from pathlib import Path

import pytest
from fixtures.ablation_lab import Lab, repository


@pytest.fixture(scope="session")
def lab_template(tmp_path_factory):
    outside = tmp_path_factory.mktemp("template")
    return Lab(repository(outside / "lab"), outside).create().root


@pytest.fixture
def lab(lab_template, tmp_path):
    return Lab(Path(shutil.copytree(lab_template, tmp_path / "lab")), tmp_path)
