"""What waits in scratch/ is reused only for the same code, weights, parameters and inputs.

What is old and in no process's use is removed.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from fixtures.dataset_fixtures import make_a2d
from fixtures.fake_estimator import FakeEstimator
from fixtures.tiny_training import TINY_FLOW, TINY_FRAMES

from losh.core.params import PublishedParams
from losh.core.reuse import cache_key
from losh.core.runtime.locks import keep_newest, locked
from losh.data.download import download
from losh.data.flow import compute
from losh.data.frames import extract_frames

SECTIONS = {"model": {"base": "b"}, "train": {"epochs": 3, "seed": 1}}


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A small repository: one stage, and a module that it does not name."""
    for name in ("stages/one.py", "src/p/base/a.py", "src/p/base/deeper/w.bin", "src/other.py"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    deps = ["stages/one.py", "src/p/${model.base}ase", "data/raw"]
    one = {"params": ["model", "train.epochs"], "deps": deps}
    (tmp_path / "dvc.yaml").write_text(yaml.safe_dump({"stages": {"one": one}}))
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.parametrize(
    ("name", "follows"),
    [
        ("stages/one.py", True),
        ("src/p/base/deeper/w.bin", True),
        ("src/p/base/new.py", True),
        ("src/other.py", False),
        ("src/p/base/__pycache__/a.pyc", False),
    ],
)
def test_the_digest_follows_the_files_that_the_stage_depends_on(
    name: str, follows: bool, repository: Path
):
    before = cache_key.cache_key("one", "", SECTIONS).files
    (repository / name).parent.mkdir(exist_ok=True)
    (repository / name).write_text("changed")
    assert (cache_key.cache_key("one", "", SECTIONS).files != before) == follows


def test_the_parameters_are_those_that_the_stage_names(repository: Path):
    assert cache_key.cache_key("one", "", SECTIONS).params == {
        "model": {"base": "b"},
        "train.epochs": 3,
    }


HOLD = """
import sys
from pathlib import Path
from losh.core.runtime.locks import locked
with locked(Path("running")) as ours:
    print(ours, flush=True)
    sys.stdin.read()
"""


def test_old_work_is_removed_unless_another_process_holds_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    for age, name in enumerate(("running", "2", "3")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "state.pt").touch()
        os.utime(tmp_path / name, (age, age))

    def left() -> list[str]:
        keep_newest([path for path in tmp_path.iterdir() if path.is_dir()], 1)
        return sorted(path.name for path in tmp_path.iterdir() if path.is_dir())

    with subprocess.Popen(
        [sys.executable, "-c", HOLD], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout.readline() == "True\n"
        with locked(tmp_path / "running") as ours:
            assert not ours
        assert left() == ["3", "running"]
        process.kill()  # a holder that dies holds nothing
        process.wait()
        assert left() == ["3"]


def test_an_edit_makes_frames_and_flow_again_and_nothing_else_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
):
    source = make_a2d(tmp_path / "source", train=2, test=1, num_frames=8)
    monkeypatch.setenv("LOSH_TINY", str(source))
    where = PublishedParams(kind="a2d_sentences", source=str(source))
    download("tiny", where, tmp_path / "raw" / "tiny")
    estimator = FakeEstimator()
    monkeypatch.setattr(compute, "_new_estimator", lambda *_: estimator)
    frames, scratch = tmp_path / "frames" / "tiny", tmp_path / "scratch"

    def both(flow=TINY_FLOW) -> tuple[set[tuple[str, int]], int]:
        """Names and times of the items of the frames, and how often flow was computed so far."""
        extract_frames(tmp_path / "raw" / "tiny", frames, TINY_FRAMES, scratch)
        compute.compute_flow(frames, tmp_path / "flow" / "tiny", flow, scratch)
        items = (scratch / "extract_frames" / "tiny").glob("*.zip")
        return {(path.name, path.stat().st_mtime_ns) for path in items}, estimator.calls

    items, calls = both()
    assert calls > 0
    assert both() == (items, calls)
    assert "starts over" not in capsys.readouterr().out
    digest, shared = cache_key.code_digest, "core/media/masks.py"
    monkeypatch.setattr(cache_key, "code_digest", lambda p: digest(p) + "edited" * p.match(shared))
    again, more = both()
    assert len(again) == len(items) and not again & items and more == 2 * calls
    said = capsys.readouterr().out
    for stage in ("extract_frames", "compute_flow"):
        assert f"{stage}@tiny: starts over, because src/losh/{shared} changed" in said
    both(TINY_FLOW.model_copy(update={"iterations": 3, "batch_size": 1}))
    (line,) = (line for line in capsys.readouterr().out.splitlines() if "starts over" in line)
    assert "compute_flow@tiny: starts over, because flow.iterations (was 2) changed" in line
    assert "stop now" in line
    monkeypatch.setattr("losh.core.reuse.video_cache.project_folder", lambda: Path("/elsewhere"))
    both(TINY_FLOW.model_copy(update={"iterations": 4}))
    said = capsys.readouterr().out
    assert "starts over" in said and "stop now" not in said  # a copy removes nothing
