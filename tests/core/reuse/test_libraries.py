"""A library's version counts for DVC and for scratch/, in the stages that compute with it."""

import shutil
from functools import partial
from importlib import metadata
from pathlib import Path

import pytest
from fixtures.repository import ROOT, WHOLE_PARAMS
from fixtures.tiny_training import shipped

from losh.core.reuse import libraries
from losh.core.reuse.cache_key import StageCode, cache_key

STAGES = ("extract_frames", "compute_flow", "train")


@pytest.fixture
def changed_by(tmp_path, monkeypatch):
    """Return a function that gives a library a version, and names what that changes."""
    monkeypatch.chdir(tmp_path)
    shutil.copy(ROOT / "dvc.yaml", "dvc.yaml")
    shutil.copy(WHOLE_PARAMS, "params.yaml")
    shutil.copytree(ROOT / "stages", "stages")
    real = metadata.version

    def digests():
        found = {}
        for stage in STAGES:
            StageCode(stage, shipped()).write_digest()
            found[stage, "dvc"] = Path(f"data/code/{stage}.json").read_text()
            found[stage, "scratch"] = cache_key(stage, "moving_shapes").digest()
        return found

    def changed(library, version="99"):
        before = digests()
        monkeypatch.setattr(metadata, "version", lambda x: version if x == library else real(x))
        return {place for place, digest in digests().items() if digest != before[place]}

    return changed


def both(*stages):
    return {(stage, place) for stage in stages for place in ("dvc", "scratch")}


@pytest.mark.parametrize(
    ("library", "stages"),
    [
        ("torch", ["compute_flow", "train"]),
        ("av", ["extract_frames"]),
        ("ptlflow", ["compute_flow"]),
        ("tqdm", []),
    ],
)
def test_a_version_counts_where_it_can_change_a_result(library, stages, changed_by):
    assert changed_by(library) == both(*stages)


def test_a_library_that_the_users_code_imports_counts(changed_by):
    with open("stages/train.py", "a") as script:
        script.write("from sympy.abc import x\n")
    assert changed_by("sympy") == both("train")


def test_another_build_of_one_version_reruns_no_stage(changed_by):
    changed = changed_by("torch", metadata.version("torch").partition("+")[0] + "+cu126")
    assert "dvc" not in {place for _, place in changed}


def test_the_packages_own_imports_need_no_search_of_the_installed_libraries(monkeypatch):
    """That takes half a second of each stage, and finds Triton only on Linux."""
    monkeypatch.setattr(libraries, "_distributions", partial(pytest.fail, "searched"))
    modules = (ROOT / "src/losh").rglob("*.py")
    assert libraries.libraries_of("train", modules, ["torch"]) == ["torch"]
