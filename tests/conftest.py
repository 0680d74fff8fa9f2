"""Shared by the tests: tiny prepared data, and where real data lies if it is there."""

import atexit
import gc
import os
import shutil
from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

# Each core runs a test: more threads would only wait for each other. Before torch is
# imported, which reads the first when it starts.
os.environ.setdefault("OMP_NUM_THREADS", "1")
os.environ.setdefault("LOSH_PROCESSES", "1")
# A loader's fork of this large process costs more than a tiny epoch. Tests of workers ask for them.
os.environ.setdefault("LOSH_WORKERS", "0")

from losh.core.runtime.machine import core_count, keep_freed_memory, memory_size
from losh.core.stage.startup import tune_process

# As in a stage: fewer garbage collections and page faults.
gc.set_threshold(10_000)
tune_process()
keep_freed_memory()

# Fixtures import the rest themselves: xdist's controller reads this file too, and needs no torch.
from fixtures.repository import WHOLE_PARAMS

TESTS = Path(__file__).parent
QUICK = (
    *("networks", "bases", "train", "api", "inference", "evaluate", "report", "short_text"),
    *("data/datasets", "data/flow", "data/clips", "data/frames"),
    *(
        "data/download/test_real_sources.py",
        "core/media/test_overlap.py",
        "core/media/test_masks.py",
    ),
)
"""Their unmarked tests are `make test`. A test in workflow/ may mark itself quick."""
BROWSERS = ("chromium", "chromium-browser", "google-chrome")
WORKER_MEMORY = 4e9
"""Bytes for a test process with its fork server and a stage."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--gpu", action="store_true", help="let the tests use this machine's GPU")


def pytest_configure(config: pytest.Config) -> None:
    """Hide the GPUs: most tests expect a CPU's last bits, or pretend a GPU of their own."""
    if not config.getoption("gpu"):
        os.environ["CUDA_VISIBLE_DEVICES"] = ""


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int | None:
    """Give `-n auto` a process per core, as far as memory allows; xdist's variable comes first."""
    if "PYTEST_XDIST_AUTO_NUM_WORKERS" in os.environ:
        return None
    return max(1, min(core_count(), int(memory_size() // WORKER_MEMORY)))


def lies_in(path: Path, folders: tuple[str, ...]) -> bool:
    return any(path.is_relative_to(TESTS / folder) for folder in folders)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Keep the quick tier from importing the other tests, with Gradio and the video tool."""
    folders = (*QUICK, "workflow")
    leads_there = any((TESTS / folder).is_relative_to(collection_path) for folder in folders)
    is_needed = leads_there or lies_in(collection_path, folders)
    return True if config.option.markexpr == "quick" and not is_needed else None


def pytest_itemcollected(item: pytest.Item) -> None:
    is_slower = any(map(item.get_closest_marker, ("integration", "slow", "weekly")))
    if lies_in(item.path, QUICK) and not is_slower and "browser" not in item.fixturenames:
        item.add_marker("quick")
    if item.get_closest_marker("needs_gpu"):
        item.add_marker("gpu")
        item.add_marker(pytest.mark.skipif(not item.config.getoption("gpu"), reason="needs --gpu"))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Put the files that take minutes first, longest first: as the last, each would idle a core."""
    long = (
        *("test_real_weights", "test_ablation_identity", "test_graph", "test_real_recipe"),
        *("test_your_data", "test_readme", "test_sweep", "test_export", "test_click"),
        *("test_research_page", "test_promise", "test_objects_training", "test_launch"),
        *("test_own_base_page", "test_shared_data", "test_what_ran", "test_whole_pipeline"),
        *("test_resume", "test_parity_whole_runs", "test_ablation_workspace", "test_wheel"),
        *("test_days_of_training", "test_watched_params", "test_processes", "test_default"),
    )
    rank = {name: place for place, name in enumerate(long)}
    # Most other files of workflow/ run DVC too, and by their folder's name they would end the run.
    items.sort(key=lambda x: (rank.get(x.path.stem, len(long)), x.path.parent.name != "workflow"))
    gc.freeze()  # else each full collection walks through all the libraries and tests
    # Or Triton reports its frozen objects as leaks. Not before pytest's last collections: a worker
    # of xdist that takes five seconds to end gets a KeyboardInterrupt.
    atexit.register(gc.unfreeze)


@pytest.fixture(scope="session", autouse=True)
def working_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Run in a folder that holds only a params.yaml.

    The product reads data/, metrics/, scratch/ and params.yaml of the current folder. In the
    repository they are whatever the last run left.
    """
    folder = tmp_path_factory.mktemp("working")
    shutil.copy(WHOLE_PARAMS, folder / "params.yaml")
    with chdir(folder):
        yield


@pytest.fixture(scope="session", autouse=True)
def repeated_work(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    from fixtures.repeated_work import share

    with pytest.MonkeyPatch.context() as patched:
        share(patched, tmp_path_factory.mktemp("repeated"))
        yield


@pytest.fixture(autouse=True)
def variables() -> Iterator[None]:
    """Restore the environment: a Dask worker's task and `launch` change it for their process."""
    with patch.dict(os.environ):
        yield


@pytest.fixture(autouse=True)
def notes_unsaid() -> None:
    """Let a note that a process prints once be printed in each test, whichever ran before."""
    from losh.core.configuration import _note_once

    _note_once.cache_clear()


@pytest.fixture
def two_clips_suffice(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give intervals from two clips on, so that a test of their values needs no larger data."""
    monkeypatch.setattr("losh.evaluate.bootstrap.FEWEST_CLIPS", 2)


@pytest.fixture(scope="session")
def tiny_data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Make data/ as it is before training, of a tiny A2D-Sentences named `tiny`; read only."""
    from fixtures.tiny_training import prepare

    return prepare(tmp_path_factory.mktemp("tiny"))


@pytest.fixture
def copied_data(tiny_data: Path, tmp_path: Path) -> Path:
    """Copy `tiny_data`, for a test that changes it or writes into it."""
    return shutil.copytree(tiny_data, tmp_path / "data")


@pytest.fixture(scope="session")
def untrained(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Make a model file with both streams and random weights; read only."""
    from fixtures.small_models import save_untrained

    return save_untrained(tmp_path_factory.mktemp("untrained") / "model.safetensors")


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    """Start Chromium, headless; where it or Playwright is missing, skip the test."""
    api = pytest.importorskip("playwright.sync_api", reason="Playwright is not installed")
    with api.sync_playwright() as play:
        found = next(filter(None, map(shutil.which, BROWSERS)), play.chromium.executable_path)
        if not Path(found).exists():
            pytest.skip("Chromium is not installed")
        chromium = play.chromium.launch(executable_path=found, args=["--no-sandbox"])
        yield chromium
        chromium.close()
