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


@pytest.fixture
def predicted(tmp_path, monkeypatch):
    """Work in an empty folder; give the sentences that a network has run on."""
    from losh.inference.predictor import Predictor

    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")
    monkeypatch.setattr("losh.experiments.score.datasets.user_cache", lambda: tmp_path / "cache")
    seen, run = [], Predictor.run
    monkeypatch.setattr(Predictor, "run", lambda *given: seen.extend(given[2]) or run(*given))
    return seen
