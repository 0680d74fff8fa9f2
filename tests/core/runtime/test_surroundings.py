"""Stages in a notebook's cell, with a wrong Python, on a disk without links, in a shared cache."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import ROOT

from losh.core.reuse.cache_users import require_writable_cache


def test_a_kernels_backend_is_ignored():
    code = "from losh.core.stage.startup import prepare_process as p; p(); import matplotlib"
    variables = {"MPLBACKEND": "of_another_environment", "PYTHONPATH": str(ROOT / "src")}
    subprocess.run([sys.executable, "-c", code], env=os.environ | variables, check=True)


def test_a_python_without_the_libraries_gets_one_line():
    command = [sys.executable, "-SE", ROOT / "stages/check.py"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 1 and done.stderr.count("\n") == 1 and "PATH" in done.stderr


@pytest.mark.integration
def test_dvc_stores_outputs_on_a_disk_without_links(tmp_path, monkeypatch):
    from dvc.repo import Repo

    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "-q"], check=True)
    shutil.copytree(ROOT / ".dvc", ".dvc", ignore=shutil.ignore_patterns("cache", "tmp", "*.local"))
    for name in ("link", "symlink"):
        monkeypatch.setattr(os, name, Mock(side_effect=PermissionError(1, "no links")))
    Path("model").write_text("weights")
    with Repo() as repo:
        repo.add("model")
        Path("model").unlink()
        repo.checkout()
    assert Path("model").read_text() == "weights"


def test_a_colleagues_closed_folder_in_the_cache_is_named_before_any_work(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path(".dvc/cache/runs/ab").mkdir(parents=True)
    require_writable_cache()
    monkeypatch.setattr(os, "access", lambda path, _: Path(path).name != "runs")  # root may write
    with one_line_error("cache/runs,", "cache.shared group"):
        require_writable_cache()
